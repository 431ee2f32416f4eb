/* shoal-layer: packs and unpacks image layers and file trees, and inspects overlay trees. See docs/internals/shoal-layer.md. */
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
/* Reports the error of a function of ../runtime, whose message includes the reason. */
_Noreturn void report_err(const struct err *e);
/* Writes `s` as the inside of a JSON string; bytes that are no UTF-8 become \u00XX. */
void report_string(FILE *out, const char *s);
void *xmalloc(size_t size);
void *xrealloc(void *p, size_t size);
char *xstrdup(const char *s);
char *xasprintf(const char *fmt, ...) __attribute__((format(printf, 1, 2)));
/* Writes all of it or fails naming `what`. */
void write_all(int fd, const void *data, size_t size, const char *what);

/* ------------------------------------------------------------------- readahead.c */

/*
 * Reads a file in chunks, each valid until the next call. A negative size is an errno, and ends the file. Call
 * `readahead_end` after the last chunk.
 */
struct readahead;
struct readahead *readahead_start(int fd, off_t size);
ssize_t readahead_next(struct readahead *a, const char **data);
void readahead_end(struct readahead *a);

/* ------------------------------------------------------------------ stream.c */

struct digest {
	SHA256_CTX ctx;
	uint64_t bytes;
	bool is_skipped; /* only the bytes are counted, and the text is empty */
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

/* ------------------------------------------------------------------ http-response.c */

struct response {
	int fd; /* -1: there is none, or it is closed */
	bool has_begun;
	uint64_t at, size; /* the offset in the blob, and its total size */
	int idle_ms;
	int64_t reported_ms;
};
/* Descriptor 3 is the connection. `at`: the requested offset. */
void response_expect(struct response *a, uint64_t at, uint64_t size, int idle_ms);
/* 0 at the end, whether the blob is complete or not. */
size_t response_read(struct response *a, unsigned char *buffer, size_t size);

/* ------------------------------------------------------------------ tree.c */

/* A directory tree that no path, symlink or name can escape. The working directory is the open parent. */
struct tree {
	int root;
	char *cached; /* path of the parent that is the working directory, or null */
	bool record;  /* note directories that were made because an entry needed them */
	struct implied {
		char *path; /* null: an entry has described it since */
		size_t next; /* of the same bucket, index + 1; 0: none */
	} *implied;
	size_t implied_count, implied_capacity; /* one bucket per slot of capacity */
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

typedef void xattr_callback(void *data, const char *name, const void *value, size_t length);
/* Hands over each extended attribute of an open file (O_PATH will do), but for the overlay's own. `path` is for messages. */
void each_xattr(int fd, const char *path, xattr_callback *take, void *data);

/* ------------------------------------------------------------------ overlay.c */

/* A descriptor of the merged tree's root, mounted nowhere: it goes away with the descriptor. Read-only without upper. */
int overlay_open(const struct overlayfs *spec);
/* The same layers, with the upper directory as the top lower one. */
struct overlayfs upper_as_lower(const struct overlayfs *spec);
/* With O_PATH. Fails if it cannot. */
int open_directory(const char *path);
/* Flushes stdout, and returns the exit status when stdin ends. */
int hold_until_eof(void);
/* Owner, mode, xattrs and mtime of the open source (O_PATH) onto `name` in the working directory. */
void copy_metadata(int source, const char *name);

/* ------------------------------------------------------------------ view.c */

/* Keeps the root directory. The kernel refuses to remove a mount point only to processes in the mount's namespace. */
void join_mount_namespace(const char *path);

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
/* Files that this process creates from here on belong to root of the user namespace. */
void ids_set_fsids(const struct id_map *uids, const struct id_map *gids);

/* ------------------------------------------------------------------ source.c */

/* What COPY selects from a tree. */
struct sources {
	int root;          /* merged */
	int layers[OVERLAY_LAYERS_MAX], n_layers; /* top first; none where they may lack contents */
	bool has_patterns; /* sources may have wildcards */
	int parents;       /* the source's path is kept but for so many names; -1: only its last name */
	struct rule {
		regex_t fits;
		bool keeps;
	} *rules; /* exclude and include patterns, in order */
	size_t n_rules;
	bool has_exceptions;
};
/* One file or directory of a source. A directory comes before what is in it. */
struct source_entry {
	struct source_entry *dir;  /* null: the source itself */
	const char *named;  /* of a source: as it was found, with its parents' names */
	char *path;         /* below the tree's root, without links */
	char *below;        /* below the source; with `parents` behind the names that are not kept */
	int parent;         /* the directory that it is in, and its name there */
	uint64_t place;     /* unique for each opened directory */
	const char *name;
	struct stat st;
	uint64_t born;      /* birth time in nanoseconds; 0: unknown */
	bool has_stat;       /* false: `st` has only the type, a regular file */
	bool is_visited;
	bool is_new;        /* for copy: it did not exist in the destination */
	int out, base;      /* for copy: the same directory in the destination; -1: none */
	int layer;          /* a directory in the only layer that has it; -1: several have */
	struct timespec mtime;
};
struct visitor {
	void (*enter)(void *data, struct source_entry *t);
	void (*leave)(void *data, struct source_entry *t); /* of directories; may be null */
	void *data;
	bool lazy_stat; /* calls `ensure_stat` itself where it needs more than the type */
};
void open_sources(struct sources *s, const struct overlayfs *from);
void ensure_stat(struct source_entry *t);
/* The part of a source's path that `parents` keeps. */
const char *kept_path(const struct sources *s, const char *named);
void add_rule(struct sources *s, const char *expression, bool keeps);
/* Returns the number of matches. Fails with ENOENT when a source without wildcards does not exist. */
size_t walk_sources(const struct sources *s, const char *pattern, const struct visitor *v);
/* Resolves symlinks inside the tree; components that do not exist are left as they are. */
char *resolve_path(int root, const char *path, bool follow_last);
void enter_parent(const struct source_entry *t);
char *join_path(const char *dir, const char *name);

/* ------------------------------------------------------------------ commands */

struct apply_options {
	bool skips_digests;
	const char *root, *path, *blob, *implied;
	bool resume, recompress, plain, keep_owner, no_overwrite_dir;
	bool contain;     /* a name that would escape is resolved from the root, like an absolute one */
	bool flatten;     /* whiteouts remove what is there: the tree is a merged one */
	bool keeps_target; /* the entry "." does not change the directory that is unpacked into */
	bool has_owner; /* everything to uid and gid, whatever the tar says */
	uid_t uid;
	gid_t gid;
	const struct id_map *uids, *gids; /* of the container whose tree it is */
	uint64_t bytes_max, entries_max;
	uint64_t response_bytes; /* size of the blob that arrives on the connection; 0: all comes on standard input */
	int idle_ms;      /* idle timeout of the connection */
	bool makes_root;  /* and the directory that it is in */
	const char *expect, *keep; /* a blob with this digest gets that name */
};
int command_apply(const struct apply_options *o);

struct pack_options {
	const char *root, *path, *name, *blob;
	bool overlay;
	enum packing packing;
	bool no_times; /* all 0: for a digest of the contents only */
	int64_t oldest, newest; /* times before and after count as these, seconds */
	const struct id_map *uids, *gids;
	char **emptied; /* directories of the root that are packed without their contents */
	int n_emptied;
	bool is_immutable; /* the tree is not modified meanwhile */
};
int command_pack(const struct pack_options *o);

struct copy_options {
	const char *root;              /* the layer that is written */
	const struct overlayfs *base;  /* what lies below it */
	const struct overlayfs *from;
	struct sources sources;
	const char *to;                /* a slash at the end: a directory */
	bool contents;                 /* copy a directory's contents; a new target does not get the source's metadata */
	bool links;                    /* the files of `from` never change: a hard link is as good as a copy */
	uint64_t linked_bytes_min;     /* smaller files are copied all the same */
	bool has_owner;
	uid_t uid;
	gid_t gid;
	const char *mode;              /* octal or symbolic; null: as it is */
	char **names;
	int n_names;
};
int command_copy(struct copy_options *o);
int command_place(const struct copy_options *o);
/* Like usage, but a file with several hard links counts its size divided by their number. */
int command_shares(char **roots, int count);
/* Of names, modes, owners, xattrs and contents, without times. `known`: the cache file for digests of contents. */
int command_digest(struct copy_options *o, const char *known);

/* Like usage, but the space that the files take on disk, so without holes. */
int command_allocated(char **roots, int count);
/* Reads paths from stdin, and prints "BYTES INODES PATH" as soon as each is measured. Paths and records end with a zero byte. */
int command_disk_usage(void);
int command_send(const char *root, char *const *excluded);
int command_receive(const char *root, bool resumes);
/* Prints the bytes that it has copied, a few times a second. */
int command_copy_volume(const char *source, const char *root);

int command_probe(const char *root, const char *path);
int command_ids(const char *root, const struct id_map *uids, const struct id_map *gids);
int command_hold(const struct overlayfs *spec);
int command_view(const struct overlayfs *spec, const char *at, char **binds, size_t count);
int command_view_of(const char *mount_namespace);
int command_cat(const struct overlayfs *spec, const char *path, uint64_t bytes_max);
int command_compare(const struct overlayfs *spec);
int command_changes(const struct overlayfs *spec);
int command_usage(char **roots, int count);
int command_inherit(const struct overlayfs *spec, const char *root, const char *list, char **alike, int count);
int command_mountpoints(const struct overlayfs *spec, const char *root, char **wanted, int count);
int command_mount(const char *source, const char *target, const char *type, const char *options);
int command_umount(const char *target);
int command_loop_mount(const char *source, const char *target);
int command_loop_grow(const char *source);
int command_loop_remove(const char *device);
int command_loop_trim(const char *source);
int command_loop_view(const char *source);
int command_loop_nodiscard(const char *source);
int command_freeze_order(const char *root);
/* In the top directory of a sized volume. -1 with errno. */
int create_freeze_mount_points(const char *top);
int command_nocow(const char *source);
int command_nocow_convert(const char *directory);
int command_set_received(const char *snapshot);
/* Whether a subvolume has others in it, which a snapshot leaves out. */
bool has_subvolumes(int fd, const char *path);
int command_unchanged(const char *source, const char *snapshot);
int command_get_version(char **directories, int count);
int command_set_version(const char *directory, const char *record);
int command_exchange(const char *first, const char *second);
struct snapshot_options {
	const char *source, *parent, *name;
	bool is_read_only;
	/* The directories of the cgroups to freeze, and for how long at most. */
	char **cgroups;
	int n_cgroups, timeout_ms;
};
int command_snapshot(const struct snapshot_options *o);
int command_list(const char *root);
long long monotonic_ms(void);
int command_wait_deleted(const char *root, int timeout_ms);
int command_delete_subvolume(const char *parent, const char *name);
int command_fill_metadata(const char *root);
int command_empty_snapshot(const char *live_path, const char *snapshot_path);
int command_sync(const char *root);
/* fsyncs files and directories. Those that do not exist are skipped. */
int command_flush(char **paths, int count);
int command_remove(char **roots, int count);
/* What main does with its arguments. */
typedef int command_runner(int argc, char **argv);
int command_batch(command_runner *run);
#endif
