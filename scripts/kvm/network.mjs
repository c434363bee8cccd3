// A name server and a web server for guests, on the loopback of the emulated host (see kvm.mjs).
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:http";
import { PROGRAM, done, output } from "./host.mjs";

/** init.sh gives this address to the host, and names it in /etc/resolv.conf. */
const ADDRESS = "198.51.100.7";
const DOMAIN = "files.example.com";
/** For the daemon. */
export const NETWORK_ENV = { TEMPLATECENTER_GUEST_NETWORK_ALLOW: `${ADDRESS}:80` };

/** Every name has the one IPv4 address. */
function toAnswer(query) {
  const typeAt = query.indexOf(0, 12) + 1;
  const isV4 = query.readUInt16BE(typeAt) === 1;
  const head = Buffer.from(query.subarray(0, typeAt + 4));
  head.set([0x81, 0x80, 0, 1, 0, Number(isV4), 0, 0, 0, 0], 2);
  const record = [0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, ...ADDRESS.split(".").map(Number)];
  return Buffer.concat([head, Buffer.from(isV4 ? record : [])]);
}

export async function checkDownload(sandboxId, dataDir) {
  const content = randomBytes(2 ** 20);
  const web = createServer((_, response) => response.end(content)).listen(80, ADDRESS);
  const names = createSocket("udp4", (query, from) =>
    names.send(toAnswer(query), from.port, from.address),
  ).bind(53, ADDRESS);
  try {
    await Promise.all([once(web, "listening"), once(names, "listening")]);
    const script = `busybox wget -qO- http://${DOMAIN}/ | busybox md5sum`;
    const exec = [PROGRAM, "--data-dir", dataDir, "exec", sandboxId, "busybox", "sh", "-c", script];
    const digest = createHash("md5").update(content).digest("hex");
    assert.equal(await output(process.execPath, ...exec), `${digest}  -\n`);
  } finally {
    web.close();
    names.close();
  }
  done("a download by name");
}
