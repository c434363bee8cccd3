/*
 * Verifies everything that QEMU reads from a sealed disk layer, so that a guest gets an error and
 * never wrong bytes. A layer has its chunks, then the SHA-256 of each chunk, then a footer: see
 * src/runtime/disk/layer-file.ts.
 */
#define _GNU_SOURCE
#include "layer-macs.h"
#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>
#undef pread64
#undef preadv64

/* Copies between aligned addresses are faster. */
enum { CACHE_LINE_BYTES = 64 };

static const char HASH_OF_ZEROS[] = "\xde\x2f\x25\x60\x64\xa0\xaf\x79\x77\x47\xc2\xb9\x75\x05\xdc\x0b"
                                    "\x9f\x3d\xf0\xde\x4f\x48\x9e\xac\x73\x1c\x23\xae\x9c\xa9\xcc\x31";

/* Distributions link QEMU with GnuTLS, which uses the processor's SHA instructions. */
enum { GNUTLS_DIG_SHA256 = 6 };
__attribute__((weak)) int gnutls_hash_fast(int, const void *, size_t, void *);
/* Every QEMU has GLib, which is slower. */
enum { G_CHECKSUM_SHA256 = 2 };
__attribute__((weak)) void *g_checksum_new(int);
__attribute__((weak)) void g_checksum_update(void *, const void *, ssize_t);
__attribute__((weak)) void g_checksum_get_digest(void *, void *, size_t *);
__attribute__((weak)) void g_checksum_free(void *);

static int hash_chunk(const char *chunk, char *hash) {
  if (gnutls_hash_fast && !gnutls_hash_fast(GNUTLS_DIG_SHA256, chunk, CHUNK_BYTES, hash)) return 1;
  if (!g_checksum_new) return 0;
  size_t length = HASH_BYTES;
  void *sum = g_checksum_new(G_CHECKSUM_SHA256);
  g_checksum_update(sum, chunk, CHUNK_BYTES);
  g_checksum_get_digest(sum, hash, &length);
  g_checksum_free(sum);
  return 1;
}

static int read_exactly(int fd, char *to, size_t bytes, off_t from) {
  while (bytes) {
    long done = syscall(SYS_pread64, fd, to, bytes, from);
    if (done < 0 && errno == EINTR) continue;
    if (done <= 0) return 0;
    to += done, from += done, bytes -= done;
  }
  return 1;
}

static int is_intact(const struct macs *macs, int place, const struct chunk *chunk) {
  char found[HASH_BYTES];
  if (!memcmp(chunk->hash, HASH_OF_ZEROS, HASH_BYTES))
    return !chunk->bytes[0] && !memcmp(chunk->bytes, chunk->bytes + 1, CHUNK_BYTES - 1);
  return matches_mac(macs, place, chunk) ||
         (hash_chunk(chunk->bytes, found) && !memcmp(chunk->hash, found, HASH_BYTES));
}

struct reader {
  /* The caller's buffers may be the guest's memory, which gets only what has been verified. */
  struct chunk chunk;
  int fd;
  off_t chunks;
  char hashes[BATCH_CHUNKS][HASH_BYTES];
  struct macs macs;
};

/* `place` is the chunk's place in its batch. The first chunk of a batch must be read first. */
static int read_chunk(struct reader *reader, off_t index, int place) {
  off_t left = reader->chunks - index;
  if (left <= 0) return 0;
  if (!place) {
    size_t bytes = (left < BATCH_CHUNKS ? left : BATCH_CHUNKS) * HASH_BYTES;
    off_t from = reader->chunks * CHUNK_BYTES + index * HASH_BYTES;
    if (!read_exactly(reader->fd, (char *)reader->hashes, bytes, from)) return 0;
    read_mac_batch(&reader->macs, index);
  }
  memcpy(reader->chunk.hash, reader->hashes[place], HASH_BYTES);
  return read_exactly(reader->fd, reader->chunk.bytes, CHUNK_BYTES, index * CHUNK_BYTES) &&
         is_intact(&reader->macs, place, &reader->chunk);
}

static ssize_t fill_parts(struct reader *reader, const struct iovec *parts, int count, off_t start) {
  off_t at = start, loaded = -1;
  for (const struct iovec *part = parts; part < parts + count; part++) {
    for (size_t done = 0, bytes; done < part->iov_len; done += bytes, at += bytes) {
      if (at / CHUNK_BYTES != loaded) {
        loaded = at / CHUNK_BYTES;
        if (!read_chunk(reader, loaded, (loaded - start / CHUNK_BYTES) % BATCH_CHUNKS)) return -1;
      }
      bytes = CHUNK_BYTES - at % CHUNK_BYTES;
      if (bytes > part->iov_len - done) bytes = part->iov_len - done;
      memcpy((char *)part->iov_base + done, reader->chunk.bytes + at % CHUNK_BYTES, bytes);
    }
  }
  return at - start;
}

/* Never returns less than was asked for, because QEMU would take the rest for zeros. */
static ssize_t read_layer(int fd, const struct iovec *parts, int count, off_t start) {
  struct stat file;
  if (syscall(SYS_fstat, fd, &file)) return -1;
  /* Not memalign, whose repeated use fragments the heap of glibc. */
  char *memory = malloc(sizeof(struct reader) + CACHE_LINE_BYTES);
  if (!memory) return -1;
  struct reader *reader = (void *)(memory + -(uintptr_t)memory % CACHE_LINE_BYTES);
  reader->fd = fd;
  reader->chunks = (file.st_size - FOOTER_BYTES) / (CHUNK_BYTES + HASH_BYTES);
  open_macs(&reader->macs, fd, &file);
  ssize_t done = fill_parts(reader, parts, count, start);
  if (!close_macs(&reader->macs, fd, &file)) done = fill_parts(reader, parts, count, start);
  free(memory);
  if (done < 0) errno = EIO;
  return done;
}

static int is_layer(int fd) {
  return (syscall(SYS_fcntl, fd, F_GETFL) & (O_ACCMODE | O_APPEND)) == LAYER_FLAGS;
}

ssize_t pread(int fd, void *to, size_t bytes, off_t start) {
  if (is_layer(fd)) return read_layer(fd, &(struct iovec){to, bytes}, 1, start);
  return syscall(SYS_pread64, fd, to, bytes, start);
}

ssize_t preadv(int fd, const struct iovec *parts, int count, off_t start) {
  if (is_layer(fd)) return read_layer(fd, parts, count, start);
  return syscall(SYS_preadv, fd, parts, count, start, 0L);
}

ssize_t preadv2(int fd, const struct iovec *parts, int count, off_t start, int flags) {
  if (is_layer(fd)) return read_layer(fd, parts, count, start);
  return syscall(SYS_preadv2, fd, parts, count, start, 0L, flags);
}

ssize_t pread64(int, void *, size_t, off_t) __attribute__((alias("pread")));
ssize_t preadv64(int, const struct iovec *, int, off_t) __attribute__((alias("preadv")));
ssize_t preadv64v2(int, const struct iovec *, int, off_t, int) __attribute__((alias("preadv2")));
