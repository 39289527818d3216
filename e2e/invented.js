// A server that serves the page of a real agent and simulates the events of a cluster of any size.

import http from 'node:http';

const STATES = ['alive', 'suspect', 'dead', 'left'];
/** The change that a decision reports when a member enters a state. */
const CHANGES = { alive: 'recovered', suspect: 'suspected', dead: 'failed', left: 'left' };

export class InventedCluster {
  /** The voters that each status names. */
  voters = [];
  /** The stores that each status describes. */
  stores = [];
  #routes = new Map();
  #watchers = new Set();
  #forwards = new Set();
  #version = 1;
  #members;
  #server;
  #base;

  /** `base` is the URL of the real agent. */
  constructor(base, size) {
    this.#base = base;
    this.#members = Array.from({ length: size }, (_, number) => inventMember(number));
    this.#server = http.createServer((request, response) => this.#answer(base, request, response));
  }

  async listen() {
    await new Promise((resolve) => this.#server.listen(0, '127.0.0.1', resolve));
  }

  /** The URL of the page. */
  get page() {
    return `http://127.0.0.1:${this.#server.address().port}`;
  }

  /**
   * Closes all connections, and waits until the agent has answered the requests that were forwarded
   * to it. Browsers request an icon at any time, and that request would fail if the agent stopped
   * first.
   */
  async close() {
    this.#server.close();
    this.#server.closeAllConnections();
    await Promise.all(this.#forwards);
  }

  /** Sends random changes at this rate for some seconds. Returns how many it sent. */
  async change(perSecond, seconds) {
    const begun = Date.now();
    let sent = 0;
    while (sent < perSecond * seconds) {
      const due = Math.min(perSecond * seconds, Math.floor(((Date.now() - begun) / 1000) * perSecond));
      while (sent < due) {
        this.#changeOne();
        sent += 1;
      }
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    return sent;
  }

  /** Changes the state of a member and sends the event. */
  setState(place, state) {
    this.#send('change', this.#become(place, state));
  }

  /** Changes the state of a member without an event, as if the event had got lost. */
  setStateSilently(place, state) {
    this.#become(place, state);
  }

  /**
   * Sends what an agent sends to a client that was too slow: the number of missed
   * events, and a new snapshot.
   */
  sendGap(missed) {
    this.#send('gap', { missed });
    this.#send('snapshot', this.#snapshot());
  }

  /** Reports that the link to a member is degraded, or restored if `kind` is null. */
  sendLink(place, kind = null) {
    const { name, degraded } = this.#members[place];
    const at = new Date().toISOString();
    const link = { name, kind: kind ?? degraded.kind, since: degraded?.since ?? `${at.slice(0, 19)}Z` };
    this.#members[place] = { ...this.#members[place], degraded: kind === null ? null : { kind, since: link.since } };
    const decision = kind === null ? 'link_restored' : 'link_degraded';
    this.#send('decision', { at, first: at, times: 1, kind: decision, text: `${decision}: simulated`, [decision]: link });
  }

  /** Reports that the first member sent a user event. */
  sendEvent(name, ltime) {
    const at = new Date().toISOString();
    this.#send('decision', { at, first: at, times: 1, kind: 'user_event', text: `sent the event "${name}"`, user_event: { from: 'node-0', name, ltime } });
  }

  /** Answers requests for a path with this JSON. */
  serve(path, data, status = 200) {
    this.#routes.set(path, (response) => json(response, data, status));
  }

  /** Replaces the findings of the real agent. */
  async serveFindings(findings) {
    const self = await (await fetch(`${this.#base}/v1/self`)).json();
    this.serve('/v1/self', { ...self, findings });
  }

  /** Serves these instances at all endpoints for services. Each needs a `service` and a `member`. */
  serveInstances(given) {
    const all = given.map((instance) => ({ id: instance.service, address: '10.0.0.1:80', status: 'passing', reason: null, tags: [], meta: {}, weight: 1, zone: null, ...instance }));
    const services = [];
    for (const name of new Set(all.map(({ service }) => service))) {
      const instances = all.filter(({ service }) => service === name);
      const summary = { name, tags: [], last_known: 0, passing: 0, warning: 0, draining: 0, critical: 0 };
      for (const { status } of instances) summary[status] += 1;
      services.push(summary);
      this.serve(`/v1/services/${name}?hosts`, instances);
      this.serve(`/v1/services/${name}/why?hosts`, instances.map((instance) => ({ instance, checks: [], unknown: null })));
    }
    this.serve('/v1/services', services);
    const withPort = all.filter(({ address }) => !address.endsWith(':0'));
    this.serve('/v1/targets', withPort.map(({ service, member }) => ({ labels: { __meta_mingle_service: service, __meta_mingle_member: member } })));
  }

  /** Answers requests for a path with these `entry` events, and then keeps the stream alive. */
  serveEntries(path, events) {
    this.#routes.set(path, (response) => {
      response.writeHead(200, { 'Content-Type': 'text/event-stream' });
      response.write(events.map((event) => formatEvent('entry', { entry: null, winner: null, ...event })).join(''));
      const still = setInterval(() => response.write(formatEvent('still', {})), 1000);
      response.on('close', () => clearInterval(still));
    });
  }

  /** The number of open event streams. */
  get watchers() {
    return this.#watchers.size;
  }

  #changeOne() {
    this.setState(Math.floor(Math.random() * this.#members.length), STATES[Math.floor(Math.random() * STATES.length)]);
  }

  #become(place, state) {
    this.#version += 1;
    const at = new Date().toISOString();
    const member = { ...this.#members[place], state, since: `${at.slice(0, 19)}Z` };
    this.#members[place] = member;
    return { version: this.#version, member, decision: inventDecision(member, CHANGES[state], at) };
  }

  #send(kind, data) {
    for (const watcher of this.#watchers) watcher.write(formatEvent(kind, data));
  }

  #answer(base, request, response) {
    if (this.#routes.has(request.url)) return this.#routes.get(request.url)(response);
    if (request.url === '/v1/watch') return this.#watch(response);
    if (request.url === '/v1/recorder') return json(response, { now: new Date().toISOString(), decisions: [], dropped: null });
    return this.#forward(base, request, response);
  }

  /** Forwards a request to the real agent. An agent that does not answer fails the test. */
  async #forward(base, request, response) {
    const forwarded = forward(base, request, response);
    this.#forwards.add(forwarded);
    await forwarded;
    this.#forwards.delete(forwarded);
  }

  #watch(response) {
    response.writeHead(200, { 'Content-Type': 'text/event-stream' });
    response.write(formatEvent('snapshot', this.#snapshot()));
    this.#watchers.add(response);
    const status = setInterval(() => response.write(formatEvent('status', this.#status())), 1000);
    const rtts = setInterval(() => response.write(formatEvent('rtts', this.#rtts())), 5000);
    response.on('close', () => {
      this.#watchers.delete(response);
      clearInterval(status);
      clearInterval(rtts);
    });
  }

  #snapshot() {
    return { version: this.#version, now: new Date().toISOString(), members: this.#members };
  }

  #status() {
    const members = Object.fromEntries(STATES.map((state) => [state, this.#members.filter((member) => member.state === state).length]));
    const traffic = { datagrams_in: 0, datagrams_out: 0, datagram_bytes_in: 0, datagram_bytes_out: 0, stream_bytes_in: 0, stream_bytes_out: 0 };
    const view = { version: this.#version, fingerprint: '0'.repeat(16), agreeing: 0, told: 0 };
    const missing = { failed: members.dead, seeds: 0, remembered: 0 };
    const degraded = this.#members.filter((member) => member.degraded).length;
    return { at: new Date().toISOString(), health: 0, members, view, missing, degraded, queued: 0, lag_ms: 1, traffic, warnings: [], voters: this.voters, stores: this.stores };
  }

  #rtts() {
    return Object.fromEntries(this.#members.map(({ name, rtt_ms }) => [name, rtt_ms * (0.9 + Math.random() * 0.2)]));
  }
}

function inventMember(number) {
  return {
    name: `node-${number}`, address: `10.0.${number >> 8}.${number & 255}:7946`, state: 'alive',
    tags: { role: number % 3 === 0 ? 'web' : 'db', zone: `eu-${number % 4}` }, incarnation: number,
    since: new Date().toISOString(), rtt_ms: 0.2 * 1.7 ** (number % 17), degraded: null,
  };
}

function inventDecision(member, change, at) {
  const evidence = { cause: 'accused', incarnation: member.incarnation, before: 'alive', via: 'packet', peer: member.address, last_ack_ms: 1, lag_ms: 0 };
  const { name, state, incarnation, address } = member;
  return { at, first: at, times: 1, kind: 'member', text: `${change}: simulated`, member: { name, change, state, incarnation, address, evidence } };
}

function formatEvent(kind, data) {
  return `event: ${kind}\ndata: ${JSON.stringify(data)}\n\n`;
}

function json(response, data, status = 200) {
  response.writeHead(status, { 'Content-Type': 'application/json' });
  response.end(JSON.stringify(data));
}

/** Copies the agent's response, including its headers. */
async function forward(base, request, response) {
  const answer = await fetch(`${base}${request.url}`);
  const headers = Object.fromEntries(answer.headers);
  for (const name of ['content-length', 'content-encoding', 'transfer-encoding']) delete headers[name];
  response.writeHead(answer.status, headers);
  response.end(Buffer.from(await answer.arrayBuffer()));
}
