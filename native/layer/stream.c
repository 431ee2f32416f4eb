/* Digests, and the sink that hashes and compresses a tar into a blob. */
#include "layer.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <zlib.h>
#include <zstd.h>

#define SINK_BUFFER (256 * 1024)
/* A commit and every step of a build wait for it; the tenth that a higher level saves is not worth three times the time. */
#define GZIP_LEVEL 1
#define ZSTD_LEVEL 3

void digest_start(struct digest *d)
{
	d->bytes = 0;
	d->is_skipped = false;
	SHA256_Init(&d->ctx);
}

void digest_add(struct digest *d, const void *data, size_t size)
{
	d->bytes += size;
	if (!d->is_skipped)
		SHA256_Update(&d->ctx, data, size);
}

void digest_end(struct digest *d, char text[DIGEST_TEXT])
{
	if (d->is_skipped) {
		text[0] = 0;
		return;
	}
	unsigned char raw[SHA256_DIGEST_LENGTH];
	SHA256_Final(raw, &d->ctx);
	strcpy(text, "sha256:");
	for (size_t i = 0; i < sizeof raw; i++)
		sprintf(text + 7 + 2 * i, "%02x", raw[i]);
}

static void zstd_start(struct sink *s)
{
	s->z = ZSTD_createCCtx();
	/* One thread, and a checksum: the same tar gives the same blob. */
	if (!s->z || ZSTD_isError(ZSTD_CCtx_setParameter(s->z, ZSTD_c_compressionLevel, ZSTD_LEVEL)) ||
	    ZSTD_isError(ZSTD_CCtx_setParameter(s->z, ZSTD_c_checksumFlag, 1)))
		report_fail(ENOMEM, NULL, "cannot start zstd");
}

void sink_start(struct sink *s, int fd, enum packing packing)
{
	*s = (struct sink){ .fd = fd, .packing = packing };
	digest_start(&s->plain);
	digest_start(&s->packed);
	if (packing == PACKED_PLAIN)
		return;
	s->buffer = xmalloc(SINK_BUFFER);
	if (packing == PACKED_ZSTD) {
		zstd_start(s);
		return;
	}
	z_stream *z = xmalloc(sizeof *z);
	memset(z, 0, sizeof *z);
	/* 16 asks for a gzip header: no name, time 0, so that the same tar gives the same blob. */
	if (deflateInit2(z, GZIP_LEVEL, Z_DEFLATED, 15 + 16, 8, Z_DEFAULT_STRATEGY) != Z_OK)
		report_fail(ENOMEM, NULL, "cannot start gzip");
	s->z = z;
}

static void sink_write(struct sink *s, const void *data, size_t size)
{
	/* What is not compressed has one digest. */
	if (s->packing != PACKED_PLAIN)
		digest_add(&s->packed, data, size);
	if (s->fd >= 0)
		write_all(s->fd, data, size, "the blob");
}

static void sink_deflate(struct sink *s, const void *data, size_t size, int flush)
{
	z_stream *z = s->z;
	z->next_in = (unsigned char *)data;
	z->avail_in = (unsigned int)size;
	int r;
	do {
		z->next_out = s->buffer;
		z->avail_out = SINK_BUFFER;
		r = deflate(z, flush);
		if (r != Z_OK && r != Z_STREAM_END && r != Z_BUF_ERROR)
			report_fail(EIO, NULL, "gzip failed with code %d", r);
		if (z->avail_out < SINK_BUFFER)
			sink_write(s, s->buffer, SINK_BUFFER - z->avail_out);
	} while (z->avail_out == 0 || (flush == Z_FINISH && r != Z_STREAM_END));
}

static void sink_zstd(struct sink *s, const void *data, size_t size, bool is_last)
{
	ZSTD_inBuffer in = { data, size, 0 };
	size_t left;
	do {
		ZSTD_outBuffer out = { s->buffer, SINK_BUFFER, 0 };
		left = ZSTD_compressStream2(s->z, &out, &in, is_last ? ZSTD_e_end : ZSTD_e_continue);
		if (ZSTD_isError(left))
			report_fail(EIO, NULL, "zstd failed: %s", ZSTD_getErrorName(left));
		if (out.pos > 0)
			sink_write(s, s->buffer, out.pos);
	} while (in.pos < in.size || (is_last && left > 0));
}

void sink_add(struct sink *s, const void *data, size_t size)
{
	digest_add(&s->plain, data, size);
	if (s->packing == PACKED_GZIP)
		sink_deflate(s, data, size, Z_NO_FLUSH);
	else if (s->packing == PACKED_ZSTD)
		sink_zstd(s, data, size, false);
	else
		sink_write(s, data, size);
}

void sink_end(struct sink *s, char plain[DIGEST_TEXT], char packed[DIGEST_TEXT])
{
	if (s->packing == PACKED_GZIP) {
		sink_deflate(s, NULL, 0, Z_FINISH);
		deflateEnd(s->z);
		free(s->z);
	} else if (s->packing == PACKED_ZSTD) {
		sink_zstd(s, NULL, 0, true);
		ZSTD_freeCCtx(s->z);
	} else
		s->packed.bytes = s->plain.bytes;
	free(s->buffer);
	digest_end(&s->plain, plain);
	if (s->packing != PACKED_PLAIN)
		digest_end(&s->packed, packed);
	else
		memcpy(packed, plain, DIGEST_TEXT);
}
