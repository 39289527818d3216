"""HAProxy, Traefik and nginx balance a service, with the files of the manual."""

import os
import re
import socket
import subprocess
import sys
import threading

from stage import AGENT, EXAMPLES, Stage, get, request, run

WEB = """
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", "1")
        self.end_headers()
        self.wfile.write(sys.argv[1].encode())
    def log_message(self, *_): pass
http.server.ThreadingHTTPServer(("127.0.0." + sys.argv[1], 8080), Handler).serve_forever()
"""
NGINX = """
daemon off; pid nginx.pid; error_log stderr; events {}
http {
    access_log off; include web.conf;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    server { listen 127.0.0.1:8084; location / { proxy_pass http://web; proxy_next_upstream off; } }
}
"""
EMPTY = "upstream web {\n    server 127.0.0.1:1 down;\n}\n"
PROXIES = {"haproxy": 8081, "traefik, watching": 8082, "traefik, polling": 8083, "nginx": 8084}


def reached():
    """Returns the instances that answer behind each proxy."""
    return {name: "".join(sorted({request(f"http://127.0.0.1:{port}/") for _ in range(12)})) for name, port in PROXIES.items()}


class Proxies(Stage):
    def web(self, number):
        return self.start(sys.executable, "-c", WEB, str(number))

    def until_all_reach(self, instances):
        self.until(reached, dict.fromkeys(PROXIES, instances))

    def start_proxies(self):
        # Without retries, a request to an instance that has stopped is an error.
        config = (EXAMPLES / "haproxy.cfg").read_text().replace("retries 3", "retries 0")
        self.start("haproxy", "-db", "-f", self.file("haproxy.cfg", config))
        for port, how in [(8082, ["watch=true", "refreshInterval=1h"]), (8083, ["refreshInterval=1s"])]:
            provider = [f"--providers.consulCatalog.{it}" for it in ["endpoint.address=127.0.0.1:8500", *how]]
            self.start("traefik", "--global.checkNewVersion=false", f"--entryPoints.web.address=127.0.0.1:{port}",
                       "--providers.providersThrottleDuration=100ms", *provider)
        self.file("web.conf", EMPTY)
        self.start("nginx", "-e", "stderr", "-p", str(self.folder), "-c", self.file("nginx.conf", NGINX))

    def test_a_rolling_restart_causes_no_error_and_crashes_are_noticed(self):
        nginx = f"nginx -e stderr -p {self.folder} -c {self.folder}/nginx.conf"
        self.agent(1, f"--on=service:web={EXAMPLES}/upstreams.sh", env={"UPSTREAMS": str(self.folder), "NGINX_COMMAND": nginx})
        self.start_proxies()
        service = "--service=web:8080,http=/,interval=500ms,tag=traefik.http.routers.web.rule=PathPrefix(`/`)"
        webs = {number: self.web(number) for number in [2, 3, 4]}
        agents = {number: self.agent(number, service) for number in webs}
        self.until_all_reach("234")

        errors, answers, done = [], [], threading.Event()

        def ask(port):
            while not done.wait(0.005):
                try:
                    answers.append(request(f"http://127.0.0.1:{port}/"))
                except OSError as error:
                    errors.append((port, error))

        clients = [threading.Thread(target=ask, args=[port]) for port in PROXIES.values()]
        self.addCleanup(done.set)
        for client in clients:
            client.start()
        for number in webs:
            own = f"127.0.0.{number}"
            run(AGENT, "services", "drain", "web", "--http", own)
            self.until_all_reach("234".replace(str(number), ""))
            webs[number].kill()
            webs[number].wait()
            self.until(lambda: get(f"http://{own}:7374/v1/offers")[0]["checks"][0]["status"], "critical")
            webs[number] = self.web(number)
            run(AGENT, "services", "resume", "web", "--http", own)
            self.until_all_reach("234")
        done.set()
        for client in clients:
            client.join()
        self.assertEqual(errors, [])
        self.assertEqual(set(answers), set("234"))

        webs[2].kill()
        agents[3].kill()
        self.until_all_reach("4")


class HAProxy(Stage):
    def start_haproxy(self):
        # Shorten the default of 30 s. A line of the file comes later, and wins.
        config = (EXAMPLES / "haproxy.cfg").read_text().replace("resolvers mingle\n", "resolvers mingle\nhold timeout 1s\n")
        self.start("haproxy", "-db", "-f", self.file("haproxy.cfg", f"global\nstats socket 127.0.0.1:8090\n{config}"))

    def show(self, what):
        with socket.create_connection(("127.0.0.1", 8090)) as connection:
            connection.sendall(f"show {what}\n".encode())
            return connection.makefile().read()

    def instances(self):
        return self.show("servers state").count(".addr.mingle")

    def questions(self):
        return int(re.search(r"sent: *(\d+)", self.show("resolvers"))[1])

    def test_more_than_20_instances_are_used(self):
        self.agent(1, *(f"--service=web:{port},id={port},check=none" for port in range(9000, 9030)))
        self.start_haproxy()
        self.until(self.instances, 30)

    def test_instances_stay_while_the_agent_is_down(self):
        agent = self.agent(1, "--service=web:8080,check=none")
        self.start_haproxy()
        self.until(self.instances, 1)
        agent.kill()
        before = self.questions()
        # HAProxy gives up after four questions.
        self.until(lambda: self.questions() > before + 5, True)
        self.assertEqual(self.instances(), 1)


class Upstreams(Stage):
    def write(self, *addresses):
        """Runs the handler with the umask of the systemd unit, and returns its file if nginx accepts it."""
        env = {"PATH": f"{self.folder}:{os.environ['PATH']}", "UPSTREAMS": str(self.folder),
               "MINGLE_SERVICE_NAME": "web", "NGINX_COMMAND": "true"}
        lines = "".join(f"{address}\t1\tn1\tweb\t\n" for address in addresses)
        subprocess.run([EXAMPLES / "upstreams.sh"], input=lines, text=True, env=env, umask=0o077, check=True)
        run("nginx", "-tq", "-e", "stderr", "-p", str(self.folder), "-c", self.file("nginx.conf", NGINX))
        return (self.folder / "web.conf").read_text()

    def test_addresses_that_nginx_refuses_are_left_out(self):
        refused = ["127.0.0.1:0", "[::1]:0", "[fe80::1%1]:80"]
        self.assertEqual(self.write("127.0.0.1:80", *refused, "[::1]:8080"),
                         "upstream web {\n    server 127.0.0.1:80 weight=1;\n    server [::1]:8080 weight=1;\n}\n")
        self.assertEqual(self.write(*refused), EMPTY)
        self.assertEqual(self.write(), EMPTY)

    def test_a_host_name_is_resolved_and_one_that_is_not_fails_without_the_others(self):
        self.assertRaises(subprocess.CalledProcessError, self.write, "none.invalid:80", "localhost:81")
        self.assertEqual((self.folder / "web.conf").read_text(), self.write("localhost:81"))
        self.assertIn("    server 127.0.0.1:81 weight=1;\n", self.write("localhost:81"))

    def test_a_run_that_fails_again_for_a_name_does_not_reload_nginx(self):
        self.assertRaises(subprocess.CalledProcessError, self.write, "none.invalid:80")
        written = (self.folder / "web.conf").stat().st_ino
        self.assertRaises(subprocess.CalledProcessError, self.write, "none.invalid:80")
        self.assertEqual((self.folder / "web.conf").stat().st_ino, written)

    def test_other_users_can_read_the_file(self):
        self.write()
        self.assertEqual((self.folder / "web.conf").stat().st_mode & 0o777, 0o644)

    def check_stays(self, text):
        self.file("web.conf", text)
        self.assertRaises(subprocess.CalledProcessError, self.write, "127.0.0.1:80")
        self.assertEqual((self.folder / "web.conf").read_text(), text)

    def test_the_old_file_stays_until_the_new_one_is_on_disk(self):
        (self.folder / "sync").symlink_to("/bin/false")
        self.check_stays(EMPTY)

    def test_a_site_with_the_name_of_the_service_stays(self):
        self.check_stays(EMPTY + "server { listen 127.0.0.1:8085; }\n")
