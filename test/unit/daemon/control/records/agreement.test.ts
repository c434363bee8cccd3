import { beforeEach, describe, expect, it } from "vitest";
import {
  clockWarning,
  whyOutOfTouch,
  type AgreementDeps,
} from "../../../../../src/daemon/control/records/agreement.ts";

interface Peer {
  inSync: boolean | null;
  isApart: boolean;
}

let peers: Record<string, Peer>;
let connected: string[];
let isCatchingUp: boolean;
let moved: string | undefined;
let refused: { kind: string; id: string; from: string }[];

beforeEach(() => {
  peers = { b: { inSync: true, isApart: false }, c: { inSync: true, isApart: false } };
  connected = ["b", "c"];
  refused = [];
  isCatchingUp = false;
  moved = undefined;
});

const why = () =>
  whyOutOfTouch({
    mounts: { changed: () => moved },
    cluster: {
      members: { others: () => Object.keys(peers), findPeer: (id: string) => id },
      replication: {
        peers: () => Object.entries(peers).map(([nodeId, peer]) => ({ nodeId, ...peer })),
        refused: () => refused,
        isCatchingUp: () => isCatchingUp,
      },
      liveness: { isUp: () => true },
      transport: { connections: () => connected },
    },
  } as unknown as AgreementDeps);

describe("a node deletes data only when", () => {
  it("it is standalone, or agrees with every member that it reaches", () => {
    expect(why()).toBe("");
    peers = {};
    expect(why()).toBe("");
  });

  it("its folders are still the same as at its start, even when it is standalone", () => {
    peers = {};
    moved = "templates does not exist any more";
    expect(why()).toBe(moved);
  });

  it("no reachable member holds other records, even if another one agrees", () => {
    peers["c"] = { inSync: false, isApart: true };
    expect(why()).toBe("this node and c do not hold the same records");
    connected = ["b"];
    expect(why()).toBe("");
  });

  it("it has compared its records with every reachable member", () => {
    peers["c"] = { inSync: null, isApart: false };
    expect(why()).toBe("this node has not compared records with c yet");
    peers["b"] = { inSync: null, isApart: false };
    expect(why()).toBe("this node is not in sync with another node yet");
  });

  it("it has all that it missed, although it agreed before it was cut off", () => {
    isCatchingUp = true;
    expect(why()).toBe("this node is still fetching changes that it has missed");
  });

  it("it could read every entry of the other members", () => {
    refused = [{ kind: "template", id: "snap-1", from: "b" }];
    expect(why()).toBe(
      "an entry of other members cannot be read by this node, for example template/snap-1 of b: " +
        "a newer release wrote it",
    );
  });
});

it("warns about clocks while members report that theirs differ", () => {
  const warnings = (code: string) => ({
    cluster: { warnings: { list: () => [{ code, node_id: "b" }] } },
  });
  expect(clockWarning(warnings("clock_skew") as never)).toBe(
    "the clocks of this node and b differ",
  );
  expect(clockWarning(warnings("cluster_mismatch") as never)).toBe("");
});
