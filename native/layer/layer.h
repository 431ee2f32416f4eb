/* shoal-layer: image layers and file trees as tar streams, and looks into overlay trees. docs/internals/shoal-layer.md has the commands. */
#ifndef SHOAL_LAYER_H
#define SHOAL_LAYER_H
#include <archive.h>
#include <archive_entry.h>
#include <dirent.h>
#define OPENSSL_SUPPRESS_DEPRECATED /* sha.h: evp.h brings all of libcrypto along, 3 MB for one digest */
#include <openssl/sha.h>
#include <regex.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/types.h>
#include <time.h>

#include "../runtime/overlayfs.h"

/* ------------------------------------------------------------------ report.c */

/* The last line on stderr is the result or the error, one JSON object. `path` may be null and may hold any bytes. */
_Noreturn void report_fail(int errnum, const char *path, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
/* What a function of ../runtime says, which has the reason in its words. */
_Noreturn void report_err(const struct err *e);
/* Writes `s` as the inside of a JSON string; bytes that are no UTF-8 become \u00XX. */
void report_string(FILE *out, const char *s);
void *xmalloc(size_t size);
void *xrealloc(void *p, size_t size);
char *xstrdup(const char *s);
char *xasprintf(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
/* Writes all of it or fails naming `what`. */
void write_all(int fd, const void *data, size_t size, const char *what);

/* ------------------------------------------------------------------- ahead.c */

/* A file's contents in pieces, each valid until the next one is asked for. A negative size is an error's number, and
 * the last. `ahead_end` when all were taken. */
struct ahead;
struct ahead *ahead_start(int fd, off_t size);
ssize_t ahead_next(struct ahead *a, const char **data);
void ahead_end(struct ahead *a);

/* ------------------------------------------------------------------ stream.c */

struct digest {
	SHA256_CTX ctx;
	uint64_t bytes;
};
#define DIGEST_TEXT 72 /* "sha256:" + 64 + NUL */
void digest_start(struct digest *d);
void digest_add(struct digest *d, const void *data, size_t size);
void digest_end(struct digest *d, char text[DIGEST_TEXT]);

enum packing { PACKED_PLAIN, PACKED_GZIP, PACKED_ZSTD };
/* Where tar bytes go: hashed as they are (diffId), then compressed or not, hashed again, written to fd. fd -1: nowhere. */
struct sink {
	int fd;
	enum packing packing;
	struct digest plain, packed;
	void *z;
	unsigned char *buffer;
};
void sink_start(struct sink *s, int fd, enum packing packing);
void sink_add(struct sink *s, const void *data, size_t size);
void sink_end(struct sink *s, char plain[DIGEST_TEXT], char packed[DIGEST_TEXT]);

/* ------------------------------------------------------------------ answer.c */

struct answer {
	int fd; /* -1: there is none, or it is over */
	bool has_begun;
	uint64_t at, size; /* the blob's bytes that are here, and all of them */
	int idle_ms;
	int64_t told_ms;
};
/* Descriptor 3 is the connection. `at`: the byte that was asked for. */
void answer_expect(struct answer *a, uint64_t at, uint64_t size, int idle_ms);
/* 0 when it is over, whole or not. */
size_t answer_read(struct answer *a, unsigned char *buffer, size_t size);

/* ------------------------------------------------------------------ tree.c */

/* A directory tree that no path, link or name handed in can lead out of. The working directory is the open parent. */
struct tree {
	int root;
	char *cached; /* path of the parent that is the working directory, or null */
	bool record;  /* note directories that were made because an entry needed them */
	struct implied {
		char *path; /* null: an entry has described it since */
		size_t next; /* of the same bucket, index + 1; 0: none */
	} *implied;
	size_t implied_count, implied_room; /* as many buckets as room */
	size_t *buckets;
	bool root_listed;
};
void tree_open(struct tree *t, const char *root);
/* Relative, without "." and empty components, ".." resolved; "" is the root; null when it leads out of the root. */
char *path_clean(const char *path);
/* Splits a clean path at its last slash. `*name` is "." for the root. Free `*dir` only. */
void path_split(const char *clean, char **dir, const char **name);
/* Makes the parent directory (missing ones are made, 0755) the working directory. */
void tree_enter(struct tree *t, const char *dir);
/* The same, but fails when it is absent: returns false with errno set. */
bool tree_enter_existing(struct tree *t, const char *dir);
/* Forgets the cached parent, after directories were removed. */
void tree_forget(struct tree *t);
void tree_mark_listed(struct tree *t, const char *clean);
int open_in_root(int root, const char *path, int flags);
int remove_tree(int dirfd, const char *name);
/* As readdir, without "." and "..". errno is 0 at the end of the directory. */
struct dirent *next_entry(DIR *d);
/* chmod of a name in the working directory that a container may have swapped for a link meanwhile. -1 with errno. */
int chmod_here(const char *name, mode_t mode);
bool is_whiteout(const struct stat *st);
bool is_overlay_xattr(const char *name);
extern const char OPAQUE_XATTR[];

/* ------------------------------------------------------------------ xattrs.c */

typedef void xattr_taker(void *data, const char *name, const void *value, size_t length);
/* Hands over each extended attribute of an open file (O_PATH will do), but for the overlay's own. `path` is for messages. */
void each_xattr(int fd, const char *path, xattr_taker *take, void *data);

/* ------------------------------------------------------------------ overlay.c */

/* A descriptor of the merged tree's root, mounted nowhere: it goes away with the descriptor. Read-only without upper. */
int overlay_open(const struct overlayfs *spec);
/* Owner, mode, xattrs and mtime of the open source (O_PATH) onto `name` in the working directory. */
void copy_metadata(int source, const char *name);

/* ------------------------------------------------------------------ ids.c */

#define ID_RANGES_MAX 340 /* the kernel takes as many */
struct id_map {
	int count;
	struct id_range {
		uint32_t inside, outside, count;
	} range[ID_RANGES_MAX];
};
/* "INSIDE:OUTSIDE:COUNT,...", as the user namespace has them. */
struct id_map *ids_parse(const char *text);
/* Without a map an id stays what it is. */
uint32_t ids_inside(const struct id_map *map, uint32_t id);
uint32_t ids_outside(const struct id_map *map, uint32_t id, const char *path);
/* What this process makes from here on belongs to root of the user namespace. */
void ids_act(const struct id_map *uids, const struct id_map *gids);

/* ------------------------------------------------------------------ source.c */

/* What COPY takes of a tree. */
struct sources {
	int root;          /* merged */
	int layers[OVERLAY_LAYERS_MAX], n_layers; /* top first; none where they may lack contents */
	bool has_patterns; /* sources may have wildcards */
	int parents;       /* the source's path is kept but for so many names; -1: only its last name */
	struct rule {
		regex_t fits;
		bool keeps;
	} *rules; /* what is left out, in order */
	size_t n_rules;
	bool has_exceptions;
};
/* One file or directory of a source. A directory comes before what is in it. */
struct taken {
	struct taken *dir;  /* null: the source itself */
	const char *named;  /* of a source: as it was found, with its parents' names */
	char *path;         /* below the tree's root, without links */
	char *below;        /* below the source; with `parents` behind the names that are not kept */
	int parent;         /* the directory that it is in, and its name there */
	uint64_t place;     /* another one for each directory that was opened */
	const char *name;
	struct stat st;
	uint64_t born;      /* nanoseconds; 0: not known */
	bool is_seen;       /* false: of `st` only the type is there, which is that of a file */
	bool is_told;
	bool is_new;        /* of who copies: nothing was there before */
	int out, base;      /* of who copies: the same directory there; -1: none */
	int layer;          /* a directory in the only layer that has it; -1: several have */
	struct timespec mtime;
};
struct visitor {
	void (*enter)(void *data, struct taken *t);
	void (*leave)(void *data, struct taken *t); /* of directories; may be null */
	void *data;
	bool sees_itself; /* calls `see` for the files that it has to know more of */
};
void open_sources(struct sources *s, const struct overlayfs *from);
void see(struct taken *t);
/* The part of a source's path that `parents` keeps. */
const char *kept_path(const struct sources *s, const char *named);
void add_rule(struct sources *s, const char *expression, bool keeps);
/* How many were taken. Fails with ENOENT when a source without wildcards is not there. */
size_t take_sources(const struct sources *s, const char *pattern, const struct visitor *v);
/* Where a path lies when links are followed inside the tree; what is not there is taken as it is. */
char *physical_path(int root, const char *path, bool follow_last);
void enter_parent(const struct taken *t);
char *join_path(const char *dir, const char *name);

/* ------------------------------------------------------------------ commands */

struct apply_options {
	const char *root, *path, *blob, *implied;
	bool resume, recompress, plain, keep_owner, no_overwrite_dir;
	bool contain;     /* a name that leads out begins at the root, as an absolute one does */
	bool flatten;     /* whiteouts remove what is there: the tree is a merged one */
	bool gives_owner; /* everything to uid and gid, whatever the tar says */
	uid_t uid;
	gid_t gid;
	const struct id_map *uids, *gids; /* of the container whose tree it is */
	uint64_t bytes_max, entries_max;
	uint64_t answer;  /* bytes of the blob that a connection brings; 0: all comes by standard input */
	int idle_ms;      /* a connection that is silent for so long is broken */
	bool makes_root;  /* and the directory that it is in */
	const char *expect, *keep; /* a blob with this digest gets that name */
};
int command_apply(const struct apply_options *o);

struct pack_options {
	const char *root, *path, *name, *blob;
	bool overlay;
	enum packing packing;
	bool no_times; /* all 0: for a digest that tells contents only */
	int64_t oldest, newest; /* times before and after count as these, seconds */
	const struct id_map *uids, *gids;
	bool is_still; /* nobody writes to the tree: a name stands for the same file each time */
};
int command_pack(const struct pack_options *o);

struct copy_options {
	const char *root;              /* the layer that is written */
	const struct overlayfs *base;  /* what lies below it */
	const struct overlayfs *from;
	struct sources sources;
	const char *to;                /* a slash at the end: a directory */
	bool contents;                 /* of a directory what is in it: one that is made for that has nothing of the source's own */
	bool links;                    /* the files of `from` never change: a hard link is as good as a copy */
	uint64_t linked_bytes_min;     /* smaller files are copied all the same */
	bool gives_owner;
	uid_t uid;
	gid_t gid;
	const char *mode;              /* octal or symbolic; null: as it is */
	char **names;
	int n_names;
};
int command_copy(struct copy_options *o);
int command_place(const struct copy_options *o);
/* As usage; of files that have names elsewhere, too, their part. */
int command_shares(char **roots, int count);
/* Of names, modes, owners, attributes and contents, without times. `known`: a file that remembers digests of contents. */
int command_digest(struct copy_options *o, const char *known);

int command_probe(const char *root, const char *path);
int command_ids(const char *root, const struct id_map *uids, const struct id_map *gids);
int command_hold(const struct overlayfs *spec);
int command_cat(const struct overlayfs *spec, const char *path, uint64_t bytes_max);
int command_changes(const struct overlayfs *spec);
int command_usage(char **roots, int count);
int command_inherit(const struct overlayfs *spec, const char *root, const char *list, char **alike, int count);
int command_mountpoints(const struct overlayfs *spec, const char *root, char **wanted, int count);
int command_mount(const char *source, const char *target, const char *type, const char *options);
int command_umount(const char *target);
int command_list(const char *root);
int command_sync(const char *root);
/* Files, and directories for the names in them. What is not there is passed over. */
int command_flush(char **paths, int count);
int command_remove(char **roots, int count);
/* What main does with its arguments. */
typedef int command_runner(int argc, char **argv);
int command_batch(command_runner *run);
#endif
