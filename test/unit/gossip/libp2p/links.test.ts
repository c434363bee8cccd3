import { generateKeyPair } from "@libp2p/crypto/keys";
import { peerIdFromPrivateKey } from "@libp2p/peer-id";
import type { Multiaddr } from "@multiformats/multiaddr";
import { expect, test, vi } from "vitest";
import { Links, type LinkDeps } from "../../../../src/gossip/libp2p/links.ts";
import { HostClock, Timeline } from "../../../support/fake-net-membership.ts";
import { quietLog } from "../../../support/p2p.ts";

const makeId = async () => peerIdFromPrivateKey(await generateKeyPair("Ed25519"));

test("a member that was long unreachable is dialled at once at a new address", async () => {
  const [self, other] = [await makeId(), await makeId()];
  const line = new Timeline();
  const dialled: { at: number; place: string }[] = [];
  const dial = (targets: readonly Multiaddr[]) => {
    for (const target of targets) dialled.push({ at: line.at, place: String(target) });
    return Promise.reject(new Error("nobody answers"));
  };
  const links = new Links({
    node: () => ({ peerId: self, getConnections: () => [], dial }),
    clock: new HostClock(line),
    random: { bytes: (count: number) => new Uint8Array(count) },
    log: quietLog,
  } as unknown as LinkDeps);
  const knownAt = (...addresses: string[]) =>
    links.setMembers(new Map([[other.toString(), addresses]]));
  knownAt("/ip4/10.0.0.1/tcp/7331");
  await line.run(100_000);
  const last = () => dialled.at(-1)?.at ?? 0;
  const before = last();
  // The same addresses do not end the backoff, which keeps dialling cheap.
  knownAt("/ip4/10.0.0.1/tcp/7331");
  await line.run(5_000);
  expect(last()).toBe(before);
  knownAt("/ip4/10.0.0.2/tcp/7331", "/ip4/10.0.0.1/tcp/7331");
  await line.run(5_000);
  expect(dialled.map(({ place }) => place)).toContain(
    `/ip4/10.0.0.2/tcp/7331/p2p/${other.toString()}`,
  );
  links.stop();
});

test.each([
  ["a dead member once a second", false, 3],
  ["a member that is up each time", true, 30],
])("requests dial %s", async (_, isUp, expected) => {
  const [self, other] = [await makeId(), await makeId()];
  const line = new Timeline();
  const dial = vi.fn(() => Promise.reject(new Error("nobody answers")));
  const links = new Links({
    node: () => ({ peerId: self, getConnections: () => [], dial }),
    isUp: () => isUp,
    clock: new HostClock(line),
    log: quietLog,
  } as unknown as LinkDeps);
  // Leaves only the dials of requests.
  links.stop();
  links.setMembers(new Map([[other.toString(), ["/ip4/10.0.0.1/tcp/7331"]]]));
  for (let request = 0; request < 30; request++) {
    await expect(links.open(other.toString())).rejects.toThrow();
    await line.run(100);
  }
  expect(dial).toHaveBeenCalledTimes(expected);
});
