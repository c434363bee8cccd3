#ifndef LINK_H
#define LINK_H

#include "payload.h"
#include <stddef.h>
#include <stdint.h>

struct link_listener {
  void (*on_frame)(uint32_t type, uint32_t stream, uint8_t *payload, uint32_t bytes);
  void (*on_lost_host)(void);
};

extern int link_fd, host_is_there;
void link_listen(struct link_listener);
void host_left(void);
/* Divides a turn's output evenly, so that many busy streams neither overfill the link nor starve. */
size_t share_of_turn(int ready);
uint8_t *begin_frame(size_t bytes);
void end_frame(uint32_t type, uint32_t stream, size_t bytes);
void send_frame(uint32_t type, uint32_t stream, const void *payload, size_t bytes);
void send_number(uint32_t type, uint32_t stream, uint32_t number);
int link_has_room(void);
int link_is_idle(void);
void link_reset(void);
void link_read(void);
void link_write(void);
/* Reads without handling any frame. Returns whether one of this type has arrived, whole or with at
 * least that many bytes of its payload. */
int link_peek(uint32_t type, size_t bytes, struct reader *payload);
void link_handle_peeked(void);

#endif
