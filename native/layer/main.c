/* shoal-layer COMMAND --option value ...: the commands are in docs/internals/shoal-layer.md. Result or error: the last line on stderr. */
#include "layer.h"

#include <errno.h>
#include <getopt.h>
#include <locale.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>

enum option_id { ROOT = 1, PATH, NAME, BLOB, IMPLIED, RESUME, RECOMPRESS, PLAIN, NO_OWNER, NO_OVERWRITE_DIR, BYTES_MAX, ENTRIES_MAX, OVERLAY, GZIP, LOWER, UPPER, WORK, LIST, SOURCE, TYPE, OPTIONS_TEXT, OWNER, NO_TIMES, FLATTEN, CONTAIN, FROM, TO, PATTERNS, EXCLUDE, INCLUDE, PARENTS, LINKS, MODE, KNOWN, STILL, UIDS, GIDS, ZSTD, OLDEST, NEWEST, ANSWER, IDLE, MAKE, EXPECT, KEEP, CONTENTS, MOUNT_NAMESPACE, KEEP_TARGET, NO_DIGEST, READ_ONLY, TIMEOUT };

static const struct option OPTIONS[] = {
	{ "root", 1, NULL, ROOT }, { "path", 1, NULL, PATH }, { "name", 1, NULL, NAME }, { "blob", 1, NULL, BLOB },
	{ "implied", 1, NULL, IMPLIED }, { "resume", 0, NULL, RESUME }, { "recompress", 0, NULL, RECOMPRESS },
	{ "plain", 0, NULL, PLAIN }, { "no-owner", 0, NULL, NO_OWNER }, { "no-overwrite-dir", 0, NULL, NO_OVERWRITE_DIR },
	{ "bytes-max", 1, NULL, BYTES_MAX }, { "entries-max", 1, NULL, ENTRIES_MAX }, { "overlay", 0, NULL, OVERLAY },
	{ "gzip", 0, NULL, GZIP }, { "lower", 1, NULL, LOWER }, { "upper", 1, NULL, UPPER }, { "work", 1, NULL, WORK },
	{ "list", 1, NULL, LIST }, { "source", 1, NULL, SOURCE }, { "type", 1, NULL, TYPE },
	{ "options", 1, NULL, OPTIONS_TEXT }, { "owner", 1, NULL, OWNER }, { "no-times", 0, NULL, NO_TIMES },
	{ "flatten", 0, NULL, FLATTEN }, { "contain", 0, NULL, CONTAIN }, { "from", 1, NULL, FROM },
	{ "to", 1, NULL, TO }, { "patterns", 0, NULL, PATTERNS }, { "exclude", 1, NULL, EXCLUDE }, { "include", 1, NULL, INCLUDE },
	{ "parents", 1, NULL, PARENTS }, { "links", 2, NULL, LINKS }, { "mode", 1, NULL, MODE }, { "known", 1, NULL, KNOWN }, { "still", 0, NULL, STILL }, { "uids", 1, NULL, UIDS }, { "gids", 1, NULL, GIDS },
	{ "zstd", 0, NULL, ZSTD }, { "oldest", 1, NULL, OLDEST }, { "newest", 1, NULL, NEWEST },
	{ "answer", 1, NULL, ANSWER }, { "idle", 1, NULL, IDLE }, { "make", 0, NULL, MAKE }, { "expect", 1, NULL, EXPECT },
	{ "keep", 1, NULL, KEEP }, { "contents", 0, NULL, CONTENTS },
	{ "mount-namespace", 1, NULL, MOUNT_NAMESPACE }, { "keep-target", 0, NULL, KEEP_TARGET }, { "no-digest", 0, NULL, NO_DIGEST },
	{ "read-only", 0, NULL, READ_ONLY }, { "timeout", 1, NULL, TIMEOUT }, { 0 },
};

static uint64_t parse_number(const char *text)
{
	char *end;
	errno = 0;
	unsigned long long n = strtoull(text, &end, 10);
	if (errno || *end || end == text || *text == '-')
		report_fail(EINVAL, text, "not a number");
	return n;
}

/* Since 1970, or before. */
static int64_t parse_seconds(const char *text)
{
	return *text == '-' ? -(int64_t)parse_number(text + 1) : (int64_t)parse_number(text);
}

/* UID:GID */
static void parse_owner(const char *text, struct apply_options *o)
{
	char *copy = xstrdup(text), *colon = strchr(copy, ':');
	if (!colon)
		report_fail(EINVAL, text, "not UID:GID");
	*colon = 0;
	o->uid = (uid_t)parse_number(copy);
	o->gid = (gid_t)parse_number(colon + 1);
	o->has_owner = true;
	free(copy);
}

static const char *need(const char *value, const char *option)
{
	if (!value)
		report_fail(EINVAL, NULL, "the option --%s is missing", option);
	return value;
}

static int run(int argc, char **argv)
{
	struct apply_options apply = { .path = "", .keep_owner = true, .bytes_max = UINT64_MAX, .entries_max = UINT64_MAX, .idle_ms = -1 };
	struct pack_options pack = { .path = "", .oldest = INT64_MIN, .newest = INT64_MAX };
	struct overlayfs overlay = { 0 }, from = { 0 };
	struct copy_options copy = { .base = &overlay, .from = &from, .to = "/", .sources.parents = -1 };
	struct snapshot_options snapshot = { .timeout_ms = INT32_MAX };
	const char *known = NULL, *mount_namespace = NULL;
	const char *source = "", *type = "", *options = "";
	const char *list = NULL, *command = argc > 1 ? argv[1] : "";
	optind = 2;
	for (int c; (c = getopt_long(argc, argv, "", OPTIONS, NULL)) != -1;) {
		switch (c) {
		case ROOT: apply.root = pack.root = optarg; break;
		case PATH: apply.path = pack.path = optarg; break;
		case NAME: pack.name = optarg; break;
		case BLOB: apply.blob = pack.blob = optarg; break;
		case IMPLIED: apply.implied = optarg; break;
		case RESUME: apply.resume = true; break;
		case RECOMPRESS: apply.recompress = true; break;
		case PLAIN: apply.plain = true; break;
		case NO_OWNER: apply.keep_owner = false; break;
		case OWNER:
			parse_owner(optarg, &apply);
			break;
		case UIDS: apply.uids = pack.uids = ids_parse(optarg); break;
		case GIDS: apply.gids = pack.gids = ids_parse(optarg); break;
		case CONTAIN: apply.contain = true; break;
		case FLATTEN: apply.flatten = true; break;
		case NO_TIMES: pack.no_times = true; break;
		case NO_OVERWRITE_DIR: apply.no_overwrite_dir = true; break;
		case BYTES_MAX: apply.bytes_max = parse_number(optarg); break;
		case ENTRIES_MAX: apply.entries_max = parse_number(optarg); break;
		case ANSWER: apply.response_bytes = parse_number(optarg); break;
		case IDLE: apply.idle_ms = (int)parse_number(optarg); break;
		case MAKE: apply.makes_root = true; break;
		case EXPECT: apply.expect = optarg; break;
		case KEEP: apply.keep = optarg; break;
		case OVERLAY: pack.overlay = true; break;
		case GZIP: pack.packing = PACKED_GZIP; break;
		case ZSTD: pack.packing = PACKED_ZSTD; break;
		case OLDEST: pack.oldest = parse_seconds(optarg); break;
		case NEWEST: pack.newest = parse_seconds(optarg); break;
		case LOWER:
			if (overlay.n_lower == OVERLAY_LAYERS_MAX)
				report_fail(E2BIG, optarg, "more than %d layers", OVERLAY_LAYERS_MAX);
			overlay.lower[overlay.n_lower++] = optarg;
			break;
		case FROM:
			if (from.n_lower == OVERLAY_LAYERS_MAX)
				report_fail(E2BIG, optarg, "more than %d layers", OVERLAY_LAYERS_MAX);
			from.lower[from.n_lower++] = optarg;
			break;
		case TO: copy.to = optarg; break;
		case PATTERNS: copy.sources.has_patterns = true; break;
		case EXCLUDE: add_rule(&copy.sources, optarg, false); break;
		case INCLUDE: add_rule(&copy.sources, optarg, true); break;
		case PARENTS: copy.sources.parents = (int)parse_number(optarg); break;
		case LINKS:
			copy.links = true;
			copy.linked_bytes_min = optarg ? parse_number(optarg) : 0;
			break;
		case CONTENTS: copy.contents = true; break;
		case MOUNT_NAMESPACE: mount_namespace = optarg; break;
		case KEEP_TARGET: apply.keeps_target = true; break;
		case NO_DIGEST: apply.skips_digests = true; break;
		case READ_ONLY: snapshot.is_read_only = true; break;
		case TIMEOUT: snapshot.timeout_ms = (int)parse_number(optarg); break;
		case STILL: pack.is_immutable = true; break;
		case MODE: copy.mode = optarg; break;
		case KNOWN: known = optarg; break;
		case UPPER: overlay.upper = optarg; break;
		case WORK: overlay.work = optarg; break;
		case LIST: list = optarg; break;
		case SOURCE: source = optarg; break;
		case TYPE: type = optarg; break;
		case OPTIONS_TEXT: options = optarg; break;
		default: report_fail(EINVAL, NULL, "unknown option or missing value");
		}
	}
	copy.root = apply.root;
	copy.has_owner = apply.has_owner;
	copy.uid = apply.uid;
	copy.gid = apply.gid;
	copy.names = pack.emptied = argv + optind;
	copy.n_names = pack.n_emptied = argc - optind;
	if (strcmp(command, "copy") == 0)
		return need(copy.root, "root") ? command_copy(&copy) : 1;
	if (strcmp(command, "shares") == 0)
		return command_shares(argv + optind, argc - optind);
	if (strcmp(command, "place") == 0)
		return command_place(&copy);
	if (strcmp(command, "digest") == 0)
		return command_digest(&copy, known);
	char *clean = path_clean(apply.path);
	if (!clean)
		report_fail(EINVAL, apply.path, "the path leads out of the tree");
	if (strcmp(command, "apply") == 0) {
		need(apply.root, "root");
		apply.path = clean;
		if (mount_namespace)
			join_mount_namespace(mount_namespace);
		return command_apply(&apply);
	}
	if (strcmp(command, "pack") == 0)
		return need(pack.root, "root") ? command_pack(&pack) : 1;
	if (strcmp(command, "probe") == 0)
		return command_probe(need(apply.root, "root"), clean);
	if (strcmp(command, "ids") == 0) {
		if (!apply.uids || !apply.gids)
			report_fail(EINVAL, NULL, "the options --uids and --gids are missing");
		return command_ids(need(apply.root, "root"), apply.uids, apply.gids);
	}
	if (strcmp(command, "hold") == 0)
		return command_hold(&overlay);
	if (strcmp(command, "view") == 0 && mount_namespace)
		return command_view_of(mount_namespace);
	if (strcmp(command, "view") == 0)
		return need(overlay.upper, "upper") ? command_view(&overlay, need(apply.root, "root"), argv + optind, (size_t)(argc - optind)) : 1;
	if (strcmp(command, "cat") == 0)
		return command_cat(&overlay, apply.path, apply.bytes_max);
	if (strcmp(command, "compare") == 0)
		return command_compare(&overlay);
	if (strcmp(command, "changes") == 0)
		return need(overlay.upper, "upper") ? command_changes(&overlay) : 1;
	if (strcmp(command, "usage") == 0)
		return command_usage(argv + optind, argc - optind);
	if (strcmp(command, "allocated") == 0)
		return command_allocated(argv + optind, argc - optind);
	if (strcmp(command, "disk-usage") == 0)
		return command_disk_usage();
	if (strcmp(command, "send") == 0)
		return command_send(need(apply.root, "root"), argv + optind);
	if (strcmp(command, "receive") == 0)
		return command_receive(need(apply.root, "root"), apply.resume);
	if (strcmp(command, "copy-volume") == 0)
		return command_copy_volume(source, need(apply.root, "root"));
	if (strcmp(command, "list") == 0)
		return command_list(need(apply.root, "root"));
	if (strcmp(command, "inherit") == 0)
		return command_inherit(&overlay, need(apply.root, "root"), need(list, "list"), argv + optind, argc - optind);
	if (strcmp(command, "mountpoints") == 0)
		return command_mountpoints(&overlay, need(apply.root, "root"), argv + optind, argc - optind);
	if (strcmp(command, "mount") == 0)
		return command_mount(source, need(apply.root, "root"), type, options);
	if (strcmp(command, "umount") == 0)
		return command_umount(need(apply.root, "root"));
	if (strcmp(command, "loop-mount") == 0)
		return command_loop_mount(source, need(apply.root, "root"));
	if (strcmp(command, "loop-grow") == 0)
		return command_loop_grow(source);
	if (strcmp(command, "loop-remove") == 0)
		return command_loop_remove(source);
	if (strcmp(command, "loop-trim") == 0)
		return command_loop_trim(source);
	if (strcmp(command, "loop-view") == 0)
		return command_loop_view(source);
	if (strcmp(command, "loop-nodiscard") == 0)
		return command_loop_nodiscard(source);
	if (strcmp(command, "freeze-order") == 0)
		return command_freeze_order(need(apply.root, "root"));
	if (strcmp(command, "nocow") == 0)
		return command_nocow(source);
	if (strcmp(command, "nocow-convert") == 0)
		return command_nocow_convert(need(apply.root, "root"));
	if (strcmp(command, "get-version") == 0)
		return command_get_version(argv + optind, argc - optind);
	if (strcmp(command, "set-version") == 0)
		return command_set_version(need(apply.root, "root"), need(options, "options"));
	if (strcmp(command, "exchange") == 0)
		return command_exchange(need(source, "source"), need(apply.root, "root"));
	if (strcmp(command, "set-received") == 0)
		return command_set_received(need(apply.root, "root"));
	if (strcmp(command, "snapshot") == 0) {
		snapshot.source = source;
		snapshot.parent = need(apply.root, "root");
		snapshot.name = need(pack.name, "name");
		snapshot.cgroups = argv + optind;
		snapshot.n_cgroups = argc - optind;
		return command_snapshot(&snapshot);
	}
	if (strcmp(command, "unchanged") == 0)
		return command_unchanged(source, need(apply.root, "root"));
	if (strcmp(command, "delete-subvolume") == 0)
		return command_delete_subvolume(need(apply.root, "root"), need(pack.name, "name"));
	if (strcmp(command, "wait-deleted") == 0)
		return command_wait_deleted(need(apply.root, "root"), snapshot.timeout_ms);
	if (strcmp(command, "fill-metadata") == 0)
		return command_fill_metadata(need(apply.root, "root"));
	if (strcmp(command, "empty-snapshot") == 0)
		return command_empty_snapshot(need(source, "source"), need(apply.root, "root"));
	if (strcmp(command, "sync") == 0)
		return command_sync(need(apply.root, "root"));
	if (strcmp(command, "flush") == 0)
		return command_flush(argv + optind, argc - optind);
	if (strcmp(command, "remove") == 0 && optind < argc)
		return command_remove(argv + optind, argc - optind);
	if (strcmp(command, "remove") == 0)
		return command_remove(&(char *){ (char *)need(apply.root, "root") }, 1);
	report_fail(EINVAL, command, "unknown command");
}

int main(int argc, char **argv)
{
	/* Names that are UTF-8 pass libarchive's conversion unchanged in this locale; others it hands on byte for byte. */
	if (!setlocale(LC_CTYPE, "C.UTF-8"))
		setlocale(LC_CTYPE, "en_US.UTF-8");
	signal(SIGPIPE, SIG_IGN);
	/* Exit with the daemon that started this process. */
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	umask(022);
	struct rlimit files;
	if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
		files.rlim_cur = files.rlim_max;
		setrlimit(RLIMIT_NOFILE, &files);
	}
	return argc == 2 && strcmp(argv[1], "batch") == 0 ? command_batch(run) : run(argc, argv);
}
