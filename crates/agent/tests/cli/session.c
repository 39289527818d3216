/* Runs a program in a new session, like setsid(1), which small systems lack. With -t, the session
 * has a new terminal, on which the standard input is typed. Safe Rust cannot do that. */
#define _XOPEN_SOURCE 700
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int main(int count, char **words) {
    int keyboard = -1;
    if (count > 2 && strcmp(words[1], "-t") == 0) {
        words++;
        keyboard = posix_openpt(O_RDWR | O_NOCTTY | O_CLOEXEC);
        if (keyboard < 0 || grantpt(keyboard) != 0 || unlockpt(keyboard) != 0) return 125;
        if (fork() == 0) {
            char key;
            while (read(0, &key, 1) == 1 && write(keyboard, &key, 1) == 1) {}
            return 0;
        }
    }
    if (setsid() < 0) return 125;
    if (keyboard >= 0 && dup2(open(ptsname(keyboard), O_RDWR), 0) < 0) return 125;
    execvp(words[1], words + 1);
    return 127;
}
