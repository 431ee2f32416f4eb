#include "overlayfs.h"

#include <limits.h>
#include <stdio.h>

#include "base.h"
#include "kernel.h"
#include "mountns.h"

// Before Linux 6.5 overlayfs accepted any fsconfig(2) key, and failed only at FSCONFIG_CMD_CREATE. So probe with a key
// that cannot exist.
static bool has_fsconfig_parser(int fs) {
  static int known = -1;
  char message[200];
  if (known < 0) {
    known = k_fsconfig(fs, FSCONFIG_SET_FLAG, "no-such-option", NULL, 0) < 0;
    k_fs_message(fs, message, sizeof message);  // drain it, or it would be reported with a later error
  }
  return known;
}

static int set_path(int fs, const char *key, const char *path) {
  if (strlen(path) < 256) return k_fsconfig(fs, FSCONFIG_SET_STRING, key, path, 0);
  // Longer than a parameter may be: by way of a descriptor.
  char link[40];
  autofd fd = open(path, O_PATH | O_CLOEXEC);
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  return fd < 0 ? -1 : k_fsconfig(fs, FSCONFIG_SET_STRING, key, link, 0);
}

enum { USE_LEGACY_MOUNT = -2 };

static int refused(int fs, const char *what, const char *path, struct err *e) {
  int keep = errno;
  char message[200];
  k_fs_message(fs, message, sizeof message);
  fail(e, keep, "fsconfig", path, "overlay refuses the %s %s: %s%s%s", what, path, strerror(keep), *message ? ": " : "", message);
  return keep == EINVAL && (!*message || strstr(message, "Unknown parameter")) ? USE_LEGACY_MOUNT : -1;
}

static int by_fsconfig(const struct overlayfs *o, struct err *e) {
  autofd fs = k_fsopen("overlay");
  if (fs < 0 && errno == ENOSYS) return USE_LEGACY_MOUNT;
  if (fs < 0) return fail(e, 0, "fsopen", "overlay", "cannot open an overlay file system (is the module there?): %s", strerror(errno));
  if (!has_fsconfig_parser(fs)) return USE_LEGACY_MOUNT;
  for (int i = 0; i < o->n_lower; i++)
    if (set_path(fs, "lowerdir+", o->lower[i]) < 0) return refused(fs, "layer", o->lower[i], e);  // USE_LEGACY_MOUNT: it came with Linux 6.7
  if (o->upper && set_path(fs, "upperdir", o->upper) < 0) return refused(fs, "upper directory", o->upper, e), -1;
  if (o->upper && set_path(fs, "workdir", o->work) < 0) return refused(fs, "work directory", o->work, e), -1;
  for (int i = 0; i < o->n_options; i++) {
    const char *s = o->options[i], *eq = strchr(s, '=');
    char key[64];
    snprintf(key, sizeof key, "%.*s", eq ? (int)(eq - s) : 0, s);
    if ((eq ? k_fsconfig(fs, FSCONFIG_SET_STRING, key, eq + 1, 0) : k_fsconfig(fs, FSCONFIG_SET_FLAG, s, NULL, 0)) < 0)
      return refused(fs, "option", s, e), -1;
  }
  if (k_fsconfig(fs, FSCONFIG_CMD_CREATE, NULL, NULL, 0) < 0) {
    int keep = errno;
    char message[200];
    k_fs_message(fs, message, sizeof message);
    return fail(e, keep, "fsconfig", o->lower[0], "cannot mount the overlay: %s%s%s", strerror(keep), *message ? ": " : "", message);
  }
  int fd = k_fsmount(fs, o->upper ? 0 : MOUNT_ATTR_RDONLY);
  return fd < 0 ? fail(e, 0, "fsmount", o->lower[0], "cannot mount the overlay: %s", strerror(errno)) : fd;
}

struct page {
  char text[4096];
  size_t len;
};

static void add(struct page *p, const char *before, const char *text) {
  size_t n = strlen(before) + strlen(text);
  if (p->len + n < sizeof p->text) sprintf(p->text + p->len, "%s%s", before, text);
  p->len += n;
}

// mount(2) takes a page of options, which the paths of many layers do not fit into: here a layer's name is the number of its descriptor, read
// from the working directory /proc/self/fd. It is short, and whatever the path holds needs no escaping.
static int by_mount(const struct overlayfs *o, struct err *e) {
  struct page options = {.len = 0};
  int fds[OVERLAY_LAYERS_MAX + 2], n = 0, tree = -1;
  for (; n < o->n_lower + (o->upper ? 2 : 0); n++) {
    const char *path = n < o->n_lower ? o->lower[n] : n == o->n_lower ? o->upper : o->work;
    char number[12];
    if ((fds[n] = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC)) < 0) {
      fail(e, 0, "open", path, "cannot open the layer %s: %s", path, strerror(errno));
      goto out;
    }
    snprintf(number, sizeof number, "%d", fds[n]);
    add(&options, n == 0 ? "lowerdir=" : n < o->n_lower ? ":" : n == o->n_lower ? ",upperdir=" : ",workdir=", number);
  }
  // The categories of an SELinux label have a comma between them, which only quotes keep from the next option.
  for (int i = 0; i < o->n_options; i++) {
    bool label = !strncmp(o->options[i], "context=", 8);
    add(&options, label ? ",context=\"" : ",", o->options[i] + (label ? 8 : 0));
    if (label) add(&options, "\"", "");
  }
  if (options.len >= sizeof options.text) {
    fail(e, E2BIG, "mount", "overlay", "the overlay's options are longer than the page that this kernel's mount(2) takes");
  } else if (chdir("/proc/self/fd") < 0) {
    fail(e, 0, "chdir", "/proc/self/fd", "cannot enter /proc/self/fd: %s", strerror(errno));
  } else if (k_mount("overlay", "/proc", "overlay", o->upper ? 0 : MS_RDONLY, options.text) < 0) {  // on what is always there
    fail(e, 0, "mount", o->lower[0], "cannot mount an overlay of %d layers%s: %s", o->n_lower, errno == ENODEV ? " (is the module there?)" : "",
         strerror(errno));
  } else if ((tree = k_open_tree(AT_FDCWD, "/proc", OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC)) < 0) {
    fail(e, 0, "open_tree", o->lower[0], "cannot take the overlay out of its mount namespace: %s", strerror(errno));
  }
out:
  while (n > 0) close(fds[--n]);
  return tree;
}

// The innermost directory that all layers, upper and work directory lie in. False: their paths are not absolute.
static bool common_directory(const struct overlayfs *o, char out[PATH_MAX]) {
  size_t n = 0;
  for (int i = -2; i < o->n_lower; i++) {
    const char *path = i >= 0 ? o->lower[i] : i == -2 ? o->upper : o->work;
    if (!path) continue;
    if (path[0] != '/' || strlen(path) >= PATH_MAX) return false;
    if (n == 0) n = strlen(strcpy(out, path));
    size_t same = 0, slash = 0;
    while (same < n && out[same] == path[same]) {
      if (path[same] == '/') slash = same;
      same++;
    }
    if (same < n || (path[same] && path[same] != '/')) n = slash ? slash : 1;
    out[n] = 0;
  }
  return n > 0;
}

// Overlayfs copies the mounts that it finds its layers on, ids and all. Upper and work directory have to be on one: so all are.
static int mount_idmapped(const struct overlayfs *o, struct err *e) {
  char dir[PATH_MAX];
  if (!common_directory(o, dir)) return fail(e, EINVAL, "parse", o->lower[0], "the layers of an overlay with other ids need absolute paths");
  autofd tree = k_open_tree(AT_FDCWD, dir, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_RECURSIVE), at = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
  struct mount_attr a = {.attr_set = MOUNT_ATTR_IDMAP, .userns_fd = (uint64_t)o->users};
  if (tree < 0 || at < 0) return fail(e, 0, "open_tree", dir, "cannot bind %s: %s", dir, strerror(errno));
  if (k_mount_setattr(tree, AT_RECURSIVE, &a) < 0)  // layers may lie on a disk of their own
    return fail(e, 0, "mount_setattr", dir, "cannot show the files of %s with other ids (%s): %s", dir,
                errno == ENOSYS ? "that needs Linux 5.19" : "its file system may not support it on this kernel", strerror(errno));
  return k_move_mount(tree, at) < 0 ? fail(e, 0, "move_mount", dir, "cannot mount on %s: %s", dir, strerror(errno)) : 0;
}

int overlayfs_open(const struct overlayfs *o, struct err *e) {
  if (o->n_lower == 0) return fail(e, EINVAL, "mount", "overlay", "an overlay needs a lower directory");
  int fd = o->users ? USE_LEGACY_MOUNT : by_fsconfig(o, e);
  if (fd != USE_LEGACY_MOUNT) return fd;
  struct mountns ns;
  if (mountns_enter(&ns, e) < 0) return -1;
  autofd tree = -1;
  if (!o->users) tree = by_mount(o, e);
  else if (mount_idmapped(o, e) == 0 && (tree = by_fsconfig(o, e)) == USE_LEGACY_MOUNT) tree = by_mount(o, e);
  struct err second;
  if (mountns_leave(&ns, &second) < 0) return *e = second, -1;
  return steal_fd(&tree);
}
