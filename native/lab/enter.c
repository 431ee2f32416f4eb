// shoal-lab-enter STEP... -- COMMAND [ARG...]: runs a command on a host of a lab. The steps run in the given order:
//   cgroup FILE          join the cgroup whose cgroup.procs this is
//   netns PATH           join a network namespace
//   hostname NAME        create a UTS namespace with this host name
//   unshare              create a mount namespace; mounts keep their propagation
//   slave PATH           stop mounts below this mount point from propagating to other namespaces
//   detach PATH          unmount a tree in this namespace only; its parent must not be shared
//   bind SOURCE TARGET   bind a tree or a file. A symbolic link as TARGET is covered, not followed
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>

// The exit statuses of a shell.
enum { STATUS_FAILED = 125, STATUS_NOT_EXECUTABLE = 126, STATUS_NOT_FOUND = 127 };

// Descriptors are close-on-exec, and a failure ends the process, so none is closed here.
static int join_cgroup(char **arg) {
  int fd = open(arg[0], O_WRONLY | O_CLOEXEC);
  return fd < 0 || write(fd, "0", 1) < 0 ? -1 : 0;
}

static int join_netns(char **arg) {
  int fd = open(arg[0], O_RDONLY | O_CLOEXEC);
  return fd < 0 ? -1 : setns(fd, CLONE_NEWNET);
}

static int set_hostname(char **arg) { return unshare(CLONE_NEWUTS) < 0 ? -1 : sethostname(arg[0], strlen(arg[0])); }

static int unshare_mounts(char **arg) {
  (void)arg;
  return unshare(CLONE_NEWNS);
}

static int make_slave(char **arg) { return mount(NULL, arg[0], NULL, MS_SLAVE, NULL); }

static int detach(char **arg) {
  if (mount(NULL, arg[0], NULL, MS_PRIVATE | MS_REC, NULL) == 0 && umount2(arg[0], MNT_DETACH) == 0) return 0;
  return errno == ENOENT || errno == EINVAL ? 0 : -1;  // its owner has unmounted it meanwhile
}

static int bind_tree(char **arg) {
  char target[32];
  int fd = open(arg[1], O_PATH | O_NOFOLLOW | O_CLOEXEC);
  if (fd < 0 || snprintf(target, sizeof target, "/proc/self/fd/%d", fd) < 0) return -1;
  return mount(arg[0], target, NULL, MS_BIND | MS_REC, NULL);
}

static const struct step {
  const char *name;
  int arguments;
  int (*run)(char **arg);
} steps[] = {
    {"cgroup", 1, join_cgroup}, {"netns", 1, join_netns}, {"hostname", 1, set_hostname}, {"unshare", 0, unshare_mounts},
    {"slave", 1, make_slave},   {"detach", 1, detach},    {"bind", 2, bind_tree},
};

static const struct step *find_step(const char *name) {
  for (size_t i = 0; i < sizeof steps / sizeof *steps; i++)
    if (strcmp(steps[i].name, name) == 0) return &steps[i];
  return NULL;
}

static int usage(void) {
  (void)fputs("usage: shoal-lab-enter STEP... -- COMMAND [ARG...]\n", stderr);
  return STATUS_FAILED;
}

int main(int argc, char **argv) {
  int at = 1;
  while (at < argc && strcmp(argv[at], "--") != 0) {
    const struct step *step = find_step(argv[at]);
    if (!step || at + step->arguments >= argc) return usage();
    if (step->run(&argv[at + 1]) < 0) {
      const char *subject = step->arguments > 0 ? argv[at + step->arguments] : "mount namespace";
      (void)fprintf(stderr, "failed to enter the lab's host: %s %s: %s\n", step->name, subject, strerror(errno));
      return STATUS_FAILED;
    }
    at += 1 + step->arguments;
  }
  if (at + 1 >= argc) return usage();
  execvp(argv[at + 1], &argv[at + 1]);
  bool is_missing = errno == ENOENT;
  (void)fprintf(stderr, "failed to execute %s: %s\n", argv[at + 1], strerror(errno));
  return is_missing ? STATUS_NOT_FOUND : STATUS_NOT_EXECUTABLE;
}
