/* fill-metadata: makes btrfs allocate block groups for metadata, and keep them (docs/internals/volumes.md, "Spare metadata"). */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/xattr.h>
#include <unistd.h>

/* One attribute takes a whole leaf of 4 KiB, so a temporary file takes 16 MiB. */
enum { VALUE_BYTES = 3800, TEMPORARY_LEAVES = 4096, STEPS_MAX = 512 };
/* A change of the neighbouring files can move a file's first and last leaves, but not those in between. */
enum { KEPT_LEAVES = 5 };

static int create_with_leaves(int directory, const char *root, const char *name, int flags, int leaves)
{
	static const char VALUE[VALUE_BYTES];
	int fd = openat(directory, name, flags | O_WRONLY | O_CLOEXEC, 0600);
	if (fd < 0)
		report_fail(errno, root, "cannot create a file");
	for (int i = 0; i < leaves; i++) {
		char key[32];
		(void)snprintf(key, sizeof key, "user.%d", i);
		if (fsetxattr(fd, key, VALUE, sizeof VALUE, 0) != 0)
			report_fail(errno, root, "cannot write metadata");
	}
	return fd;
}

static void commit(int directory, const char *root)
{
	if (syncfs(directory) != 0)
		report_fail(errno, root, "cannot sync the file system");
}

/*
 * Does one step for each byte on stdin, and answers with a line. The temporary files have no names, so the kernel also frees
 * them if this process is killed, or at the mount after a power failure.
 */
int command_fill_metadata(const char *root)
{
	int directory = open(root, O_RDONLY | O_DIRECTORY | O_CLOEXEC), temporary[STEPS_MAX], steps = 0;
	if (directory < 0)
		report_fail(errno, root, "cannot open a directory");
	for (char request = 0; steps < STEPS_MAX && read(STDIN_FILENO, &request, 1) == 1; steps++) {
		char name[32];
		(void)snprintf(name, sizeof name, "%d", steps);
		temporary[steps] = create_with_leaves(directory, root, ".", O_TMPFILE, TEMPORARY_LEAVES);
		close(create_with_leaves(directory, root, name, O_CREAT | O_EXCL, KEPT_LEAVES));
		commit(directory, root);
		if (write(STDOUT_FILENO, "\n", 1) != 1)
			report_fail(errno, NULL, "cannot answer");
	}
	/* Each commit delays the volume's writers, so each has only one file to free. */
	while (steps > 0) {
		close(temporary[--steps]);
		commit(directory, root);
	}
	return fputs("{}\n", stderr) < 0;
}
