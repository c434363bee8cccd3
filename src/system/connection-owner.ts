/**
 * Asks the kernel which user has the other end of a TCP connection within this host. The kernel
 * finds the socket by its addresses (sock_diag). A search of /proc/net/tcp would take longer with
 * every socket of the host, and can skip a line while the table changes.
 */
import { closeSync, readSync, writeSync } from "node:fs";
import type { Socket } from "node:net";
import { parseNetwork } from "../domain/index.ts";
import { trySystem } from "./system-calls.ts";

export type ConnectionEnds = Pick<
  Socket,
  "remoteAddress" | "remotePort" | "localAddress" | "localPort"
>;

// From linux/netlink.h and linux/inet_diag.h, for amd64 and arm64.
const AF_INET6 = 10;
const AF_NETLINK = 16;
const SOCK_DGRAM_NONBLOCK_CLOEXEC = 2 | 0o4000 | 0o2000000;
const NETLINK_SOCK_DIAG = 4;
const SOCK_DIAG_BY_FAMILY = 20;
const NLM_F_REQUEST = 1;
const IPPROTO_TCP = 6;
const TCP_LISTEN = 10;

/** Offsets in `nlmsghdr`, and in the `inet_diag_req_v2` or `inet_diag_msg` that follows. */
const HEADER = { length: 0, type: 4, flags: 6 };
const REQUEST = { family: 16, protocol: 17, ports: 24, addresses: 28, cookie: 64, end: 72 };
const RESPONSE = { state: 17, user: 80, inode: 84, end: 88 };

function toRequest(ends: ConnectionEnds): Buffer {
  const { remoteAddress = "", remotePort = 0, localAddress = "", localPort = 0 } = ends;
  const request = Buffer.alloc(REQUEST.end);
  request.writeUInt32LE(REQUEST.end, HEADER.length);
  request.writeUInt16LE(SOCK_DIAG_BY_FAMILY, HEADER.type);
  request.writeUInt16LE(NLM_F_REQUEST, HEADER.flags);
  // The kernel also finds sockets of IPv4 by their mapped addresses.
  request[REQUEST.family] = AF_INET6;
  request[REQUEST.protocol] = IPPROTO_TCP;
  request.writeUInt16BE(remotePort, REQUEST.ports);
  request.writeUInt16BE(localPort, REQUEST.ports + 2);
  request.set(parseNetwork(remoteAddress)?.address ?? [], REQUEST.addresses);
  request.set(parseNetwork(localAddress)?.address ?? [], REQUEST.addresses + 16);
  return request.fill(0xff, REQUEST.cookie);
}

/**
 * Returns the user's id. Undefined if the other end is closed or on another host, and if the kernel
 * lacks the module tcp_diag.
 */
export function findConnectionOwner(ends: ConnectionEnds): number | undefined {
  const kernel = trySystem("socket", AF_NETLINK, SOCK_DGRAM_NONBLOCK_CLOEXEC, NETLINK_SOCK_DIAG);
  if (kernel === undefined || kernel < 0) return undefined;
  const response = Buffer.alloc(RESPONSE.end);
  try {
    // The kernel has queued its response when the write returns.
    writeSync(kernel, toRequest(ends));
    readSync(kernel, response);
  } finally {
    closeSync(kernel);
  }
  if (response.readUInt16LE(HEADER.type) !== SOCK_DIAG_BY_FAMILY) return undefined;
  // Without such a connection, the kernel describes a listener on the client's port.
  if (response[RESPONSE.state] === TCP_LISTEN) return undefined;
  // A socket that its process has closed has no inode, and the kernel names root as its owner.
  if (response.readUInt32LE(RESPONSE.inode) === 0) return undefined;
  return response.readUInt32LE(RESPONSE.user);
}
