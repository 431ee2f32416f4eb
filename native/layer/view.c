/*
 * view: keeps a mount namespace with a container's root file system and its mounts. That is the container's own
 * namespace, or a new one that ends with this process.
 */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>

#include "../runtime/kernel.h"

/* The arguments of one bind mount. */
enum { SOURCE, DESTINATION, RECURSION, ACCESS, BIND_ARGUMENTS };

static void enter_namespace(const char *path)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0 || setns(fd, CLONE_NEWNS) != 0)
		report_fail(errno, path, "cannot join the mount namespace");
	close(fd);
}

void join_mount_namespace(const char *path)
{
	int root = open_directory("/");
	enter_namespace(path);
	if (fchdir(root) != 0 || chroot(".") != 0)
		report_fail(errno, path, "cannot return to the host's root directory");
	close(root);
}

static void set_read_only(int tree, bool is_recursive, const char *path)
{
	struct mount_attr attributes = { .attr_set = MOUNT_ATTR_RDONLY };
	if (k_mount_setattr(tree, is_recursive ? AT_RECURSIVE : 0, &attributes) == 0)
		return;
	/* Before Linux 5.12. */
	bool is_unsupported = errno == ENOSYS;
	char *proc = xasprintf("/proc/self/fd/%d", tree);
	if (!is_unsupported || k_mount(NULL, proc, NULL, MS_REMOUNT | MS_BIND | MS_RDONLY, NULL) != 0)
		report_fail(errno, path, "cannot make a mount read-only");
	free(proc);
}

/* An overlay whose changes go to a tmpfs on `at`, so that creating mount points leaves the container's layer as it is. */
static int open_temporary_overlay(const struct overlayfs *spec, const char *at)
{
	char *upper = xasprintf("%s/upper", at), *work = xasprintf("%s/work", at);
	if (k_mount("tmpfs", at, "tmpfs", 0, NULL) != 0 || mkdir(upper, 0755) != 0 || mkdir(work, 0700) != 0)
		report_fail(errno, at, "cannot mount a tmpfs");
	struct stat st;
	if (stat(spec->upper, &st) != 0 || chown(upper, st.st_uid, st.st_gid) != 0 || chmod(upper, st.st_mode & 07777) != 0 ||
	    utimensat(AT_FDCWD, upper, (struct timespec[]){ st.st_atim, st.st_mtim }, 0) != 0)
		report_fail(errno, spec->upper, "cannot copy the owner and mode of the root directory");
	struct overlayfs all = upper_as_lower(spec);
	all.upper = upper;
	all.work = work;
	all.options[all.n_options++] = "index=off";
	int root = overlay_open(&all);
	free(upper);
	free(work);
	return root;
}

/* Opens a path without links, and creates what is missing of it. -1 with errno. */
static int open_mount_point(int root, char *path, bool is_directory)
{
	int at = open_in_root(root, "", O_PATH);
	for (char *rest = path; at >= 0 && rest;) {
		const char *name = strsep(&rest, "/");
		int made = rest || is_directory ? mkdirat(at, name, 0755) : mknodat(at, name, S_IFREG | 0755, 0);
		int next = made == 0 || errno == EEXIST ? openat(at, name, O_PATH | O_NOFOLLOW | O_CLOEXEC) : -1;
		int saved = errno;
		close(at);
		errno = saved;
		at = next;
	}
	return at;
}

/* Returns 0 or an errno. */
static int attach(int root, int tree, char **bind)
{
	struct stat from, to;
	if (fstat(tree, &from) != 0)
		return errno;
	char *path = resolve_path(root, bind[DESTINATION], true);
	int target = open_mount_point(root, path, S_ISDIR(from.st_mode)), error = target < 0 ? errno : 0;
	free(path);
	if (target < 0)
		return error;
	if (fstat(target, &to) == 0 && S_ISDIR(from.st_mode) != S_ISDIR(to.st_mode))
		error = ENOTDIR;
	else if (k_move_mount(tree, target) != 0)
		error = errno;
	else if (strcmp(bind[ACCESS], "rw") != 0)
		set_read_only(tree, strcmp(bind[ACCESS], "rro") == 0, bind[DESTINATION]);
	close(target);
	return error;
}

/* Makes the destination of a failed mount read-only: the mount would later hide what is written there. */
static void protect(int root, const char *destination)
{
	int target = open_in_root(root, destination, O_PATH);
	if (target < 0)
		return;
	int tree = k_open_tree(target, "", OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH);
	if (tree < 0 || k_move_mount(tree, target) != 0)
		report_fail(errno, destination, "cannot bind a mount point");
	set_read_only(tree, false, destination);
	close(tree);
	close(target);
}

int command_view_of(const char *mount_namespace)
{
	/* The root of the namespace, even if the container's process has called chroot. */
	enter_namespace(mount_namespace);
	printf("{\"root\":%d}\n", open_directory("/"));
	return hold_until_eof();
}

int command_view(const struct overlayfs *spec, const char *at, char **binds, size_t count)
{
	if (count % BIND_ARGUMENTS != 0)
		report_fail(EINVAL, NULL, "expected SOURCE DESTINATION bind|rbind rw|ro|rro for each mount");
	count /= BIND_ARGUMENTS;
	if (unshare(CLONE_NEWNS) != 0 || k_mount(NULL, "/", NULL, MS_SLAVE | MS_REC, NULL) != 0)
		report_fail(errno, NULL, "cannot create a mount namespace");
	/* Sources come first, since one of them may contain `at`. Each is a descriptor, or a negative errno. */
	int *trees = xmalloc((count + 1) * sizeof *trees);
	for (size_t i = 0; i < count; i++) {
		char **bind = binds + i * BIND_ARGUMENTS;
		unsigned recursion = strcmp(bind[RECURSION], "rbind") == 0 ? AT_RECURSIVE : 0;
		int tree = k_open_tree(AT_FDCWD, bind[SOURCE], OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | recursion);
		trees[i] = tree < 0 ? -errno : tree;
	}
	int root = spec->work ? overlay_open(spec) : open_temporary_overlay(spec, at), target = open_directory(at);
	if (k_move_mount(root, target) != 0)
		report_fail(errno, at, "cannot mount the root file system");
	close(target);
	for (size_t i = 0; i < count; i++) {
		char **bind = binds + i * BIND_ARGUMENTS;
		int error = trees[i] < 0 ? -trees[i] : attach(root, trees[i], bind);
		if (error) {
			trees[i] = -error;
			protect(root, bind[DESTINATION]);
		}
	}
	if (!spec->work)
		set_read_only(root, false, "/");
	/* Releases the host's mounts, so that a long copy keeps no other volume busy. An initramfs refuses that. */
	if (fchdir(root) == 0 && k_pivot_root(".", ".") == 0 && k_umount(".", MNT_DETACH) != 0)
		report_fail(errno, NULL, "cannot detach the host's mounts");
	printf("{\"root\":%d,\"errors\":[", root);
	for (size_t i = 0; i < count; i++)
		printf("%s\"%s\"", i ? "," : "", trees[i] < 0 ? errno_name(-trees[i]) : "");
	printf("]}\n");
	free(trees);
	return hold_until_eof();
}
