/* Shared by the parts of `copy`: copy.c resolves destinations, copy-directory.c and copy-file.c create the files. */
#ifndef SHOAL_LAYER_COPY_H
#define SHOAL_LAYER_COPY_H
#include "layer.h"

#define COPY_BUFFER (1024 * 1024)
#define LINK_BUCKETS 4096

/* Hard links are preserved in the copy. */
struct copied {
	ino_t ino;
	char *path; /* below the layer's root */
	struct copied *next;
};

struct directory_time {
	char *path;
	struct timespec mtime;
};

struct copy_state {
	const struct copy_options *o;
	int upper, base;
	dev_t dev; /* the device of the layers of `from` */
	struct source_entry target;            /* where a source goes */
	char *target_path;
	bool can_link;
	struct copied *links[LINK_BUCKETS];
	struct directory_time *times;
	size_t n_times, capacity;
	char *buffer;
	uint64_t entries, linked;
};

/* ------------------------------------------------------------------ copy-directory.c */

/* Makes an open directory the working directory. */
void enter_fd(int fd, const char *path);
/* Sets the time of a directory of the layer when everything is in it. */
void defer_mtime(struct copy_state *c, const char *path, struct timespec mtime);
void set_times(struct copy_state *c);
bool enter_directory(struct copy_state *c, int upper, int base, const char *name, const char *path, struct source_entry *at);
void open_target(struct copy_state *c, const char *path, struct timespec mtime);

/* ------------------------------------------------------------------ copy-file.c */

/* Owner and mode, as they are or as the options say. */
void set_metadata(const struct copy_state *c, const struct source_entry *t, const char *name, const char *path);
void copy_attributes(const struct source_entry *t, int to, const char *name, const char *path);
void make_file(struct copy_state *c, struct source_entry *t, const struct source_entry *into, const char *name, const char *path);
#endif
