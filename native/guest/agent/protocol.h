/*
 * The frames between the host and the agent. The agent knows numbers and paths only: users,
 * environments and messages are the host's work.
 */
#ifndef PROTOCOL_H
#define PROTOCOL_H

/* How long a client tries to replace a lost connection (`reconnectMs` in attachment-limits.ts). */
enum { RECONNECT_MS = 120000 };

/* The first bytes of a new host, before its first frame. They never occur within a frame, so that
 * they end one that its predecessor has left unfinished. */
#define MARK "\x9c\x1b\xe4""agent\x8f\x02\xd7""link\xf3"
enum { MARK_BYTES = 16, HEAD_BYTES = 12, FRAME_BYTES = 65536 };

/* A frame: bytes of payload, type, stream, each 4 bytes, little-endian. */
enum host_frame {
  HELLO = 1, RENEW, START, INPUT, INPUT_END, FORGET, SIGNAL, RESIZE, CREDIT,
  OPEN, DIAL, FILE_WORK, WATCH, CLOCK, ADJUST, LOG_TAKEN, ACCEPT, ENTER_ROOT, MOUNT, LIMIT,
  PART, MESSAGE, NETWORKS, FOLDER, EXPORT, HOLD,
  ATTACH, CONFIRM, RELEASE, KILL_LEFTOVERS
};
enum agent_frame {
  WELCOME = 32, PROCESS, LISTED, STARTED, OUTPUT, ERRORS, TAKEN, EXITED, DONE, WATCHED, TIME, LOG,
  GUEST_MESSAGE
};

/* Flags of START. A service is a program that the template starts beside its command. */
enum { HAS_INPUT = 1, HAS_TERMINAL = 2, IS_MAIN = 4, IS_TOOL = 8, IS_SERVICE = 16 };
/* A command that is started after the main process, and takes its part: its output also goes to the
 * log, and the sandbox ends with it. */
enum { IS_COMMAND = 32 };
/* Such a command may begin a container, as its process 1 or below an init. Later commands join the
 * container, and tools do so on request. */
enum { IS_CONTAINER = 64, HAS_INIT = 128, JOINS_CONTAINER = 4096 };
/* The timeout follows the environment: its milliseconds, and its end by the host's clock. */
enum { HAS_TIMEOUT = 1 << 20 };
/* The key of an attachment follows the flags. */
enum { HAS_ATTACHMENT = 8192, KEY_BYTES = 16 };
/* Flags that only this program sets: the output is thrown away, the process is an operation on
 * files and not the user's, and the host knows of its end. */
enum { IS_UNHEARD = 256, IS_WORK = 512, IS_OVER = 1024 };

/* Helpers stand between the agent and the pipes of the process. */
enum { HAS_RELAYS = 2048 };

#endif
