/*
 * Recognises the chunks that the daemon has hashed by their GMAC, which is much faster to compute
 * than SHA-256: see src/runtime/disk/mac-file.ts. Each read opens the file of MACs again, so
 * a guest keeps no memory for MACs, and gets those that are written while it runs.
 */
#define _GNU_SOURCE
#include "layer-macs.h"
#include "open-shim.h"
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { KEY_BYTES = 16, NONCE_BYTES = 12 };
struct header { int64_t written_ns; char key[KEY_BYTES], digest[HASH_BYTES]; };

enum { GNUTLS_CIPHER_AES_128_GCM = 10 };
struct datum { void *bytes; unsigned length; };
__attribute__((weak)) int gnutls_aead_cipher_init(void **, int, const struct datum *);
__attribute__((weak)) int gnutls_aead_cipher_encrypt(void *, const void *nonce, size_t,
                                                     const void *authenticated, size_t, size_t tag_bytes,
                                                     const void *plain, size_t, void *to, size_t *);
__attribute__((weak)) void gnutls_aead_cipher_deinit(void *);

static int read_whole(int fd, void *to, size_t bytes, off_t from) {
  return syscall(SYS_pread64, fd, to, bytes, from) == bytes;
}

static int64_t written_ns(const struct stat *file) {
  return file->st_mtim.tv_sec * 1000000000ULL + file->st_mtim.tv_nsec;
}

static int open_mac_file(int layer, const struct stat *file) {
  const char *folder = getenv(MACS_VARIABLE);
  unsigned char footer[FOOTER_BYTES];
  char hex[2 * FOOTER_BYTES + 1] = {0}, path[PATH_MAX];
  if (!folder || !read_whole(layer, footer, FOOTER_BYTES, file->st_size - FOOTER_BYTES)) return -1;
  for (int at = 0; at < 2 * FOOTER_BYTES; at++)
    hex[at] = "0123456789abcdef"[at % 2 ? footer[at / 2] & 15 : footer[at / 2] >> 4];
  if (snprintf(path, sizeof path, "%s/%lu-%s", folder, file->st_ino, hex) >= sizeof path) return -1;
  return syscall(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC, 0);
}

void open_macs(struct macs *macs, int layer, const struct stat *file) {
  *macs = (struct macs){.fd = gnutls_aead_cipher_init ? open_mac_file(layer, file) : -1};
  struct header header;
  void *cipher;
  if (macs->fd >= 0 && read_whole(macs->fd, &header, sizeof header, 0) && header.written_ns == written_ns(file) &&
      !gnutls_aead_cipher_init(&cipher, GNUTLS_CIPHER_AES_128_GCM, &(struct datum){header.key, KEY_BYTES}))
    macs->cipher = cipher;
}

void read_mac_batch(struct macs *macs, off_t first_chunk) {
  if (!macs->cipher) return;
  /* What cannot be read matches no chunk. */
  memset(macs->batch, 0, sizeof macs->batch);
  read_whole(macs->fd, macs->batch, sizeof macs->batch, sizeof(struct header) + first_chunk * MAC_BYTES);
}

int matches_mac(const struct macs *macs, int place, const struct chunk *chunk) {
  char found[MAC_BYTES];
  size_t length = MAC_BYTES;
  return macs->cipher &&
         !gnutls_aead_cipher_encrypt(macs->cipher, chunk->hash, NONCE_BYTES, chunk, sizeof *chunk, MAC_BYTES,
                                     "", 0, found, &length) &&
         !memcmp(macs->batch[place], found, MAC_BYTES);
}

int close_macs(struct macs *macs, int layer, const struct stat *file) {
  struct stat now;
  if (macs->fd >= 0) syscall(SYS_close, macs->fd);
  if (!macs->cipher) return 1;
  gnutls_aead_cipher_deinit(macs->cipher);
  macs->cipher = 0;
  return !syscall(SYS_fstat, layer, &now) && written_ns(&now) == written_ns(file);
}
