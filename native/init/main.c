// shoal-init [--] PROGRAM [ARGS]: PID 1 of a container started with --init. Runs the program as its child, forwards
// signals, reaps orphans, and exits with the program's status (128 + signal if it was killed).
#include <errno.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

// Synchronous signals are not forwarded; if they were blocked, the kernel would kill this process anyway.
static const int synchronous[] = {SIGFPE, SIGILL, SIGSEGV, SIGBUS, SIGABRT, SIGTRAP, SIGSYS};

// A process group of its own in the foreground of the terminal, if there is one: Ctrl-C then reaches the program and its children
// once, from the terminal, and a shell finds its job control in order.
static void isolate(void) {
  if (setpgid(0, 0) < 0) return;  // a session leader already: nothing to do
  if (tcsetpgrp(0, getpgrp()) < 0 && errno != ENOTTY && errno != ENXIO && errno != EBADF)
    fprintf(stderr, "shoal-init: cannot bring the program to the foreground: %s\n", strerror(errno));
}

static _Noreturn void exec_program(char **argv, const sigset_t *mask) {
  isolate();
  signal(SIGTTIN, SIG_DFL);
  signal(SIGTTOU, SIG_DFL);
  sigprocmask(SIG_SETMASK, mask, NULL);
  execvp(argv[0], argv);
  int why = errno;
  // A whole command line in the place of the program may have a password.
  int length = (int)strcspn(argv[0], " \t\n=");
  fprintf(stderr, "shoal-init: cannot run %.*s%s: %s\n", length, argv[0], argv[0][length] ? " ..." : "", strerror(why));
  _exit(why == ENOENT ? 127 : 126);
}

// Reaps children. True if the program has exited; its status is then in *status.
static bool reap(pid_t program, int *status) {
  bool ended = false;
  for (;;) {
    int s;
    pid_t pid = waitpid(-1, &s, WNOHANG);
    if (pid < 0 && errno == EINTR) continue;
    if (pid <= 0) return ended;
    if (pid == program) {
      ended = true;
      *status = s;
    }
  }
}

int main(int argc, char **argv) {
  int first = argc > 1 && !strcmp(argv[1], "--") ? 2 : 1;
  if (first >= argc) {
    fputs("usage: shoal-init [--] PROGRAM [ARGUMENTS]\n", stderr);
    return 2;
  }
  sigset_t all, before;
  sigfillset(&all);
  for (size_t i = 0; i < sizeof synchronous / sizeof *synchronous; i++) sigdelset(&all, synchronous[i]);
  if (sigprocmask(SIG_SETMASK, &all, &before) < 0) {
    perror("shoal-init: sigprocmask");
    return 1;
  }
  // The program owns the terminal: this process, in the background now, must be able to write all the same.
  signal(SIGTTIN, SIG_IGN);
  signal(SIGTTOU, SIG_IGN);
  // In a shared pid namespace orphans would go to the host's init.
  if (getpid() != 1 && prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) < 0) perror("shoal-init: PR_SET_CHILD_SUBREAPER");
  pid_t program = fork();
  if (program < 0) {
    perror("shoal-init: fork");
    return 1;
  }
  if (program == 0) exec_program(argv + first, &before);
  for (;;) {
    siginfo_t info;
    int sig = sigwaitinfo(&all, &info), status;
    if (sig < 0) continue;  // EINTR: stopped and continued
    if (sig == SIGCHLD) {
      if (reap(program, &status)) return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    } else if (kill(program, sig) < 0 && errno != ESRCH) {
      fprintf(stderr, "shoal-init: cannot forward signal %d: %s\n", sig, strerror(errno));
    }
  }
}
