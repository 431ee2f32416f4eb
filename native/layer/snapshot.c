/* snapshot: a btrfs snapshot, taken while the writers' cgroups are frozen (docs/internals/volumes.md, "Snapshots"). */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/btrfs.h>
#include <linux/btrfs_tree.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { FROZEN_POLLS = 400, FROZEN_POLL_US = 500 };

struct freezer {
	bool is_v2;
	/* freezer.state or cgroup.freeze, and the file that says when all tasks are frozen. -1 if the cgroup is gone. */
	int control, status;
};

static int open_in(const char *directory, const char *name, int flags)
{
	char *path = xasprintf("%s/%s", directory, name);
	int fd = open(path, flags | O_CLOEXEC);
	if (fd < 0 && errno != ENOENT && errno != ENODEV)
		report_fail(errno, path, "cannot open the freezer of a container");
	free(path);
	return fd;
}

static struct freezer open_freezer(const char *directory)
{
	int v1 = open_in(directory, "freezer.state", O_RDWR);
	if (v1 >= 0)
		return (struct freezer){ false, v1, v1 };
	return (struct freezer){ true, open_in(directory, "cgroup.freeze", O_WRONLY), open_in(directory, "cgroup.events", O_RDONLY) };
}

/* Returns 0 or an errno. ENODEV: the container has exited. */
static int set_frozen(const struct freezer *f, bool is_frozen)
{
	const char *text = f->is_v2 ? (is_frozen ? "1" : "0") : (is_frozen ? "FROZEN" : "THAWED");
	return f->control < 0 || pwrite(f->control, text, strlen(text), 0) >= 0 || errno == ENODEV ? 0 : errno;
}

static bool is_freezing(const struct freezer *f)
{
	char text[256] = "";
	return pread(f->status, text, sizeof text - 1, 0) > 0 && strstr(text, f->is_v2 ? "frozen 0" : "FREEZING");
}

/* A task that stays in a system call, as on a hung NFS mount, is not waited for: it freezes before it can make another. */
static void wait_until_frozen(const struct freezer *all, int count)
{
	for (int i = 0, polls = 0; i < count && polls < FROZEN_POLLS; polls++) {
		while (i < count && !is_freezing(&all[i]))
			i++;
		if (i < count)
			usleep(FROZEN_POLL_US);
	}
}

/* The ioctl cannot be interrupted, so a child makes it. Returns 0 or an errno: ETIMEDOUT, or EINTR after a signal. */
static int create_in_child(int parent, struct btrfs_ioctl_vol_args_v2 *args, const sigset_t *signals, int timeout_ms)
{
	pid_t child = fork();
	if (child < 0)
		return errno;
	if (child == 0)
		_exit(ioctl(parent, BTRFS_IOC_SNAP_CREATE_V2, args) == 0 ? 0 : errno);
	struct timespec timeout = { timeout_ms / 1000, timeout_ms % 1000 * 1000000L };
	int received = 0, status = 0;
	do
		received = sigtimedwait(signals, NULL, &timeout);
	while (received < 0 && errno == EINTR);
	if (received != SIGCHLD)
		return received < 0 ? ETIMEDOUT : EINTR;
	return waitpid(child, &status, WNOHANG) == child && WIFEXITED(status) ? WEXITSTATUS(status) : EINTR;
}

/* The root tree has a reference to each. */
bool has_subvolumes(int fd, const char *path)
{
	struct btrfs_ioctl_ino_lookup_args own = { .objectid = BTRFS_FIRST_FREE_OBJECTID };
	if (ioctl(fd, BTRFS_IOC_INO_LOOKUP, &own) < 0)
		report_fail(errno, path, "cannot read the id of a subvolume");
	struct btrfs_ioctl_search_args args = { .key = {
		.tree_id = BTRFS_ROOT_TREE_OBJECTID,
		.min_objectid = own.treeid, .max_objectid = own.treeid,
		.min_type = BTRFS_ROOT_REF_KEY, .max_type = BTRFS_ROOT_REF_KEY,
		.max_offset = UINT64_MAX, .max_transid = UINT64_MAX, .nr_items = 1,
	} };
	if (ioctl(fd, BTRFS_IOC_TREE_SEARCH, &args) < 0)
		report_fail(errno, path, "cannot list the subvolumes");
	return args.key.nr_items > 0;
}

int command_snapshot(const struct snapshot_options *o)
{
	struct btrfs_ioctl_vol_args_v2 args = { .flags = o->is_read_only ? BTRFS_SUBVOL_RDONLY : 0 };
	(void)snprintf(args.name, sizeof args.name, "%s", o->name);
	int parent = open(o->parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (parent < 0 || (args.fd = open(o->source, O_RDONLY | O_DIRECTORY | O_CLOEXEC)) < 0)
		report_fail(errno, parent < 0 ? o->parent : o->source, "cannot open a directory");
	struct freezer *freezers = xmalloc(((size_t)o->n_cgroups + 1) * sizeof *freezers);
	for (int i = 0; i < o->n_cgroups; i++)
		freezers[i] = open_freezer(o->cgroups[i]);

	/* From here on it must not exit without thawing, also if the daemon or its process group is killed. */
	sigset_t signals;
	sigemptyset(&signals);
	for (const int *number = (const int[]){ SIGCHLD, SIGTERM, SIGINT, SIGHUP, SIGQUIT, 0 }; *number; number++)
		sigaddset(&signals, *number);
	if (sigprocmask(SIG_BLOCK, &signals, NULL) != 0 || prctl(PR_SET_PDEATHSIG, SIGTERM) != 0)
		report_fail(errno, NULL, "cannot block signals");
	(void)setsid();

	long long began_ms = monotonic_ms();
	int error = 0;
	for (int i = 0; i < o->n_cgroups && !error; i++)
		error = set_frozen(&freezers[i], true);
	const char *step = error ? "freeze a container" : "take a snapshot";
	if (!error) {
		wait_until_frozen(freezers, o->n_cgroups);
		error = create_in_child(parent, &args, &signals, o->n_cgroups > 0 ? o->timeout_ms : INT32_MAX);
	}
	for (int i = 0; i < o->n_cgroups; i++) {
		int thaw_error = set_frozen(&freezers[i], false);
		error = error ? error : thaw_error;
	}
	long long paused_ms = monotonic_ms() - began_ms;
	free(freezers);
	/* A snapshot that was completed too late has to exist before the caller can delete it. */
	(void)wait(NULL);
	if (error)
		report_fail(error, o->source, "cannot %s", step);
	const char *is_nested = has_subvolumes((int)args.fd, o->source) ? "true" : "false";
	return fprintf(stderr, "{\"pausedMs\":%lld,\"hasSubvolumes\":%s}\n", paused_ms, is_nested) < 0;
}
