// The flags and the propagation of mounts. mount_setattr(2) came with Linux 5.12: before, mount(2) changes what is attached, one mount a call.
#include <linux/stat.h>
#include <stdio.h>
#include <sys/vfs.h>

#include "kernel.h"
#include "mount.h"
#include "mountns.h"
#include "path.h"

// mount(2) on the very mount that fd is open on, also where another one covers it. A file has no other name than the one in /proc.
static int change(int fd, unsigned long flags) {
  autofd back = open(".", O_PATH | O_DIRECTORY | O_CLOEXEC);
  char name[24] = ".";
  if (back < 0) return -1;
  if (fchdir(fd) < 0) {
    autofd fds = open("/proc/self/fd", O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (fds < 0 || !fd_is_fs(fds, PROC_MAGIC)) return errno = ENOENT, -1;
    if (fchdir(fds) < 0) return -1;
    snprintf(name, sizeof name, "%d", fd);
  }
  int r = k_mount(NULL, name, NULL, flags, NULL), keep = errno;
  if (fchdir(back) < 0) return -1;
  errno = keep;
  return r;
}

// A remount sets all flags of a mount: those that are not to change are given as they are.
static int change_flags(int fd, uint64_t set, uint64_t clr) {
  static const struct {
    uint64_t attr;
    long now;  // in statfs(2)
    unsigned long flag;
  } flags[] = {{MOUNT_ATTR_RDONLY, 1, MS_RDONLY},         {MOUNT_ATTR_NOSUID, 2, MS_NOSUID},  {MOUNT_ATTR_NODEV, 4, MS_NODEV},
               {MOUNT_ATTR_NOEXEC, 8, MS_NOEXEC},         {MOUNT_ATTR_NOATIME, 0x400, MS_NOATIME}, {MOUNT_ATTR_NODIRATIME, 0x800, MS_NODIRATIME},
               {MOUNT_ATTR_NOSYMFOLLOW, 0x2000, MS_NOSYMFOLLOW}};
  struct statfs s;
  if (fstatfs(fd, &s) < 0) return -1;
  uint64_t attrs = 0;
  for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++)
    if ((long)s.f_flags & flags[i].now) attrs |= flags[i].attr;
  if (!((long)s.f_flags & 0x1400)) attrs |= MOUNT_ATTR_STRICTATIME;  // neither noatime nor relatime
  attrs = (attrs & ~clr) | set;
  unsigned long value = MS_REMOUNT | MS_BIND | (attrs & MOUNT_ATTR_STRICTATIME ? MS_STRICTATIME : attrs & MOUNT_ATTR_NOATIME ? 0 : MS_RELATIME);
  for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++)
    if (attrs & flags[i].attr) value |= flags[i].flag;
  return change(fd, value);
}

struct entry {
  int id, parent;
  const char *path;
  bool below;
};

int mount_id(int fd) {
  struct statx x;
  return syscall(SYS_statx, fd, "", AT_EMPTY_PATH, STATX_MNT_ID, &x) < 0 ? -1 : (int)x.stx_mnt_id;
}

// All submounts. One that is overmounted cannot be reached by path, neither from here nor from the container.
static int change_below(int top, uint64_t set, uint64_t clr) {
  autofd info = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC);
  autobuf text = {0};
  if (info < 0 || !fd_is_fs(info, PROC_MAGIC) || read_fd(info, &text, 16 << 20) < 0) return -1;
  size_t n = 0, lines = 1;
  for (const char *p = text.p; *p; p++) lines += *p == '\n';
  autofree struct entry *all = xalloc(lines * sizeof *all);
  char *save = NULL;
  for (char *line = strtok_r(text.p, "\n", &save); line; line = strtok_r(NULL, "\n", &save)) {
    int at = 0;
    if (sscanf(line, "%d %d %*s %*s %n", &all[n].id, &all[n].parent, &at) < 2 || !at) continue;
    line[at + (int)strcspn(line + at, " ")] = 0;
    mountinfo_unescape(line + at);
    all[n++].path = line + at;
  }
  int id = mount_id(top);
  for (bool more = true; more;) {
    more = false;
    for (size_t i = 0; i < n; i++) {
      bool below = all[i].parent == id && all[i].id != id;
      for (size_t k = 0; k < n && !below && !all[i].below; k++) below = all[k].below && all[k].id == all[i].parent;
      if (!below || all[i].below) continue;
      more = all[i].below = true;
    }
  }
  for (size_t i = 0; i < n; i++) {
    if (!all[i].below) continue;
    autofd fd = k_openat2(AT_FDCWD, all[i].path, O_PATH | O_CLOEXEC, 0, RESOLVE_NO_SYMLINKS);
    if (fd >= 0 && mount_id(fd) == all[i].id && change_flags(fd, set, clr) < 0) return -1;
  }
  return 0;
}

int remount_attr(int fd, uint64_t set, uint64_t clr, unsigned long propagation, bool recursive) {
  struct mount_attr a = {.attr_set = set, .attr_clr = clr, .propagation = propagation};
  if (k_mount_setattr(fd, recursive ? AT_RECURSIVE : 0, &a) == 0) return 0;
  if (errno != ENOSYS) return -1;
  if (propagation && change(fd, propagation | (recursive ? MS_REC : 0)) < 0) return -1;
  if (!set && !clr) return 0;
  return change_flags(fd, set, clr) < 0 || (recursive && change_below(fd, set, clr) < 0) ? -1 : 0;
}

int attach_as(int tree, int at, uint64_t set, unsigned long propagation, bool recursive) {
  struct mount_attr a = {.attr_set = set, .propagation = propagation};
  int r = k_mount_setattr(tree, recursive ? AT_RECURSIVE : 0, &a);
  if (r < 0 && errno != ENOSYS) return -1;
  if (k_move_mount(tree, at) < 0) return -1;
  return r < 0 ? remount_attr(tree, set, 0, propagation, recursive) : 0;
}

int clone_slave_tree(const char *path, unsigned flags, struct err *e) {
  struct mount_attr slave = {.propagation = MS_SLAVE};
  autofd fd = k_open_tree(AT_FDCWD, path, flags | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
  if (fd < 0) return fail(e, 0, "open_tree", path, "cannot bind %s: %s", path, strerror(errno));
  if (k_mount_setattr(fd, AT_RECURSIVE, &slave) == 0) return steal_fd(&fd);
  if (errno != ENOSYS) return fail(e, 0, "mount_setattr", path, "cannot make the mount of %s a slave: %s", path, strerror(errno));
  // In a temporary mount namespace all mounts are slaves, and so are their clones.
  struct mountns ns;
  struct err second;
  if (mountns_enter(&ns, e) < 0) return -1;
  cleanup_fd(&fd);
  fd = k_open_tree(AT_FDCWD, path, flags | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
  if (fd < 0) fail(e, 0, "open_tree", path, "cannot bind %s: %s", path, strerror(errno));
  if (mountns_leave(&ns, &second) < 0) return *e = second, -1;
  return steal_fd(&fd);
}
