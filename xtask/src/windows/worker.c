// The command that the cases run in locks, handlers and checks.
//
//   worker work    connects to cases.py, and obeys it
//   worker parent  starts "worker work", and waits for it
//   worker orphan  starts "worker work", and exits

#include <winsock2.h>
#include <windows.h>
#include <string.h>

#define PORT 9000 // WORKERS in cases.py

static SOCKET test;

static BOOL WINAPI report_interruption(DWORD event) {
    send(test, "i", 1, 0);
    return TRUE;
}

// Echoes each "?", and exits with the code in any other digit.
static int work(void) {
    WSADATA data;
    WSAStartup(MAKEWORD(2, 2), &data);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(PORT)};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    test = socket(AF_INET, SOCK_STREAM, 0);
    if (connect(test, (struct sockaddr *)&address, sizeof address) != 0) return 100;
    SetConsoleCtrlHandler(report_interruption, TRUE);
    char order;
    while (recv(test, &order, 1, 0) == 1) {
        if (order != '?') return order - '0';
        send(test, &order, 1, 0);
    }
    return 101;
}

int main(int count, char **words) {
    if (count != 2) return 102;
    if (strcmp(words[1], "work") == 0) return work();
    char line[] = "worker.exe work";
    STARTUPINFOA startup = {.cb = sizeof startup};
    PROCESS_INFORMATION child;
    // The child inherits the pipes of a check, as the programs in a script do.
    if (!CreateProcessA(NULL, line, NULL, NULL, TRUE, 0, NULL, NULL, &startup, &child)) return 103;
    if (strcmp(words[1], "parent") == 0) WaitForSingleObject(child.hProcess, INFINITE);
    return 0;
}
