/* detect-changes SHOAL_LAYER TOP: tests `shoal-layer unchanged` with each kind of read and write, on the subvolume TOP/live of a btrfs.
 * It prints a line for each kind, and exits with 1 if an answer was wrong. See docs/internals/standby.md, "An unchanged volume". */
#include <err.h>
#include <fcntl.h>
#include <linux/aio_abi.h>
#include <linux/btrfs.h>
#include <linux/fs.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

enum { BLOCK = 4096, FILE_BYTES = 64 * BLOCK, NAME_BYTES = 32, REPORT_BYTES = 512 };
/* How far a change has come when it is looked for. */
enum stage { IN_MEMORY, IN_WRITEBACK, COMMITTED, STAGES };
/* The files, which stay open and mapped. */
enum file { PLAIN, NOCOW, DIRECT, DIRECT_NOCOW, PREALLOCATED, COMPRESSED, GROWING, FILES };

static const char *layer;
static int files[FILES], number;
static volatile char *maps[FILES];
static _Alignas(BLOCK) char block[BLOCK];

#define CHECK(call) ((call) < 0 ? err(2, "%s", #call) : (void)0)

/* Each call of an action has its own name, and its own block of a file. */
static const char *name_of(const char *prefix, char name[NAME_BYTES])
{
	(void)snprintf(name, NAME_BYTES, "%s%d", prefix, number);
	return name;
}
#define NAME(prefix) name_of(prefix, (char[NAME_BYTES]){ 0 })
#define OFFSET ((off_t)(number % (FILE_BYTES / BLOCK)) * BLOCK)

static void nothing(int f) { (void)f; }
static void read_block(int f) { CHECK(pread(files[f], block, BLOCK, OFFSET)); }
static void read_mapped(int f) { block[0] = maps[f][OFFSET]; }
static void sync_file(int f) { CHECK(fsync(files[f])); }
static void lock_file(int f) { CHECK(lockf(files[f], F_LOCK, 0)); }
static void write_outside(int f)
{
	(void)f;
	int fd = open("../../outside", O_WRONLY | O_CREAT | O_DSYNC, 0600);
	CHECK(write(fd, block, BLOCK));
	close(fd);
}
static void overwrite(int f) { CHECK(pwrite(files[f], block, BLOCK, OFFSET)); }
static void overwrite_synced(int f) { overwrite(f); CHECK(fdatasync(files[f])); }
static void overwrite_async(int f)
{
	static aio_context_t context;
	struct iocb request = { .aio_lio_opcode = IOCB_CMD_PWRITE, .aio_fildes = (__u32)files[f], .aio_buf = (__u64)block, .aio_nbytes = BLOCK };
	struct io_event event;
	if (!context)
		CHECK(syscall(SYS_io_setup, 1, &context));
	CHECK(syscall(SYS_io_submit, context, 1, &(struct iocb *){ &request }));
	CHECK(syscall(SYS_io_getevents, context, 1, 1, &event, NULL));
	CHECK(event.res);
}
static void append(int f) { CHECK(pwrite(files[f], block, 1, lseek(files[f], 0, SEEK_END))); }
/* Always the same page, so that it is dirty again after each snapshot. */
static void write_mapped(int f) { maps[f][0]++; }
static void extend(int f) { CHECK(ftruncate(files[f], lseek(files[f], 0, SEEK_END) + BLOCK)); }
static void preallocate(int f) { CHECK(fallocate(files[f], FALLOC_FL_KEEP_SIZE, (off_t)number * FILE_BYTES, BLOCK)); }
static void punch_hole(int f) { CHECK(fallocate(files[f], FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE, OFFSET, BLOCK)); }
static void clone_block(int f) { CHECK(ioctl(files[f], FICLONERANGE, &(struct file_clone_range){ files[DIRECT], 0, BLOCK, (__u64)OFFSET })); }
static void change_mode(int f) { CHECK(fchmod(files[f], 0600U | ((unsigned)number & 077U))); }
static void change_owner(int f) { CHECK(fchown(files[f], (uid_t)number, 0)); }
static void change_times(int f) { CHECK(futimens(files[f], (struct timespec[]){ { number, 0 }, { number, 0 } })); }
static void set_attribute(int f) { CHECK(fsetxattr(files[f], "user.number", &number, sizeof number, 0)); }
static void create_file(int f) { (void)f; CHECK(mknod(NAME("other/file"), S_IFREG | 0600, 0)); }
static void link_file(int f) { (void)f; CHECK(link("file0", NAME("link"))); }
static void rename_file(int f) { (void)f; CHECK(renameat2(AT_FDCWD, "file0", AT_FDCWD, "file1", RENAME_EXCHANGE)); }
static void unlink_file(int f) { (void)f; CHECK(unlink("spare")); }
static void create_subvolume(int f) { (void)f; CHECK(ioctl(open(".", O_RDONLY), BTRFS_IOC_SUBVOL_CREATE, &(struct btrfs_ioctl_vol_args){ .name = "nested" })); }

static const struct kind {
	const char *name;
	void (*act)(int file);
	enum file file;
	bool changes;
} KINDS[] = {
	{ "nothing", nothing, PLAIN, false },
	{ "a read", read_block, PLAIN, false },
	{ "a read with O_DIRECT", read_block, DIRECT, false },
	{ "a read by mmap", read_mapped, PLAIN, false },
	{ "fsync alone", sync_file, PLAIN, false },
	{ "a lock", lock_file, PLAIN, false },
	{ "a write outside the subvolume", write_outside, PLAIN, false },
	{ "an overwrite", overwrite, PLAIN, true },
	{ "an overwrite and fdatasync", overwrite_synced, PLAIN, true },
	{ "an append", append, GROWING, true },
	{ "an overwrite of a nodatacow file", overwrite, NOCOW, true },
	{ "the same and fdatasync", overwrite_synced, NOCOW, true },
	{ "O_DIRECT", overwrite, DIRECT, true },
	{ "O_DIRECT to a nodatacow file", overwrite, DIRECT_NOCOW, true },
	{ "the same with AIO", overwrite_async, DIRECT_NOCOW, true },
	{ "a write to a preallocated extent", overwrite, PREALLOCATED, true },
	{ "an overwrite of a compressed file", overwrite, COMPRESSED, true },
	{ "mmap", write_mapped, PLAIN, true },
	{ "mmap of a nodatacow file", write_mapped, NOCOW, true },
	{ "mmap of a preallocated file", write_mapped, PREALLOCATED, true },
	{ "truncate", extend, GROWING, true },
	{ "fallocate", preallocate, GROWING, true },
	{ "a punched hole", punch_hole, NOCOW, true },
	{ "a clone", clone_block, PLAIN, true },
	{ "chmod", change_mode, PLAIN, true },
	{ "chown", change_owner, PLAIN, true },
	{ "utimes", change_times, PLAIN, true },
	{ "setxattr", set_attribute, PLAIN, true },
	{ "a new file in another member's directory", create_file, PLAIN, true },
	{ "a hard link", link_file, PLAIN, true },
	{ "a rename", rename_file, PLAIN, true },
	{ "an unlink", unlink_file, PLAIN, true },
	{ "a nested subvolume", create_subvolume, PLAIN, true },
};

static void create_files(void)
{
	CHECK(mkdir("other", 0700));
	for (int f = 0; f < FILES; f++) {
		number = f;
		CHECK(files[f] = open(NAME("file"), O_RDWR | O_CREAT | (f == DIRECT || f == DIRECT_NOCOW ? O_DIRECT : 0), 0600));
		CHECK(ioctl(files[f], FS_IOC_SETFLAGS, &(int){ f == NOCOW || f == DIRECT_NOCOW ? FS_NOCOW_FL : f == COMPRESSED ? FS_COMPR_FL : 0 }));
		if (f == PREALLOCATED)
			CHECK(fallocate(files[f], 0, 0, FILE_BYTES));
		for (off_t at = 0; f != PREALLOCATED && at < FILE_BYTES; at += BLOCK)
			CHECK(pwrite(files[f], block, BLOCK, at));
		maps[f] = mmap(NULL, FILE_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, files[f], 0);
		CHECK(maps[f] == MAP_FAILED ? -1 : 0);
	}
}

/* Runs shoal-layer, and returns whether its result has `"isUnchanged":true`. */
static bool run_layer(const char *const *args)
{
	int ends[2], status = 0;
	char report[REPORT_BYTES] = "";
	CHECK(pipe(ends));
	pid_t child = fork();
	if (child == 0 && dup2(ends[1], STDERR_FILENO) >= 0)
		_exit(execv(layer, (char *const *)args));
	close(ends[1]);
	CHECK(waitpid(child, &status, 0));
	CHECK(read(ends[0], report, sizeof report - 1));
	close(ends[0]);
	if (status != 0)
		errx(2, "shoal-layer %s: %s", args[1], report);
	return strstr(report, "\"isUnchanged\":true") != NULL;
}

static bool is_unchanged(void)
{
	return run_layer((const char *[]){ layer, "unchanged", "--source", "..", "--root", NAME("../../snapshot"), NULL });
}

/* Returns what was wrong, or NULL. */
static const char *try_kind(const struct kind *kind, enum stage stage)
{
	number++;
	block[0] = (char)number;
	(void)mknod("spare", S_IFREG | 0600, 0);
	(void)rmdir("nested");
	run_layer((const char *[]){ layer, "snapshot", "--source", "..", "--root", "../..", "--name", NAME("snapshot"), "--read-only", NULL });
	if (!is_unchanged())
		return "a change was reported directly after the snapshot";
	kind->act(kind->file);
	if (stage == IN_WRITEBACK)
		CHECK(sync_file_range(files[kind->file], 0, 0, SYNC_FILE_RANGE_WRITE));
	if (stage == COMMITTED)
		CHECK(syncfs(files[kind->file]));
	if (is_unchanged() != kind->changes)
		return NULL;
	return kind->changes ? "the change was missed" : "a change was reported";
}

int main(int argc, char **argv)
{
	if (argc != 3)
		errx(2, "usage: detect-changes SHOAL_LAYER TOP");
	layer = realpath(argv[1], NULL);
	/* Without sysfs, only the flush can find a write to the page cache. */
	CHECK(unshare(CLONE_NEWNS));
	CHECK(mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL));
	CHECK(chdir(argv[2]));
	CHECK(chdir("live/_data"));
	create_files();
	bool has_failed = false;
	for (const struct kind *kind = KINDS; kind < KINDS + sizeof KINDS / sizeof *KINDS; kind++) {
		const char *error = try_kind(kind, IN_MEMORY);
		CHECK(mount("none", "/sys/fs/btrfs", "tmpfs", 0, NULL));
		for (enum stage stage = 0; stage < STAGES && !error; stage++)
			error = try_kind(kind, stage);
		CHECK(umount("/sys/fs/btrfs"));
		printf(error ? "FAILED: %s: %s\n" : "ok: %s\n", kind->name, error);
		has_failed = has_failed || error;
	}
	return has_failed;
}
