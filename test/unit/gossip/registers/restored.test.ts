/** Tests voters whose disk is restored from an older copy, and voters that only seem to be. */
import { afterEach, expect, test } from "vitest";
import { CLUSTER, majoritySize, type Entry } from "../../../../src/domain/index.ts";
import { MemberNet, type Member } from "../../../support/members.ts";
import { templateValue } from "../../../support/storage.ts";

let net: MemberNet;
afterEach(() => net.stop());

const NAMES = ["a", "b", "c", "d", "e"];

/** Starts `count` members and waits until all of them vote. */
async function voters(count: number): Promise<Member[]> {
  net = new MemberNet();
  const members = [await net.found("a")];
  const [first] = members as [Member];
  for (const name of NAMES.slice(1, count)) members.push(await net.join(first, name));
  await net.until("all to vote", () =>
    members.every(({ cluster, config }) => {
      const { number, active } = cluster.registers.status();
      return active && number === config().voters.number && config().voters.nodes.length === count;
    }),
  );
  return members;
}

const write = (at: Member, id: string, note: string) =>
  net.run(at.cluster.registers.update("template", id, () => templateValue(id, note)));
const noteIn = (entry: Entry<"template"> | undefined) =>
  (entry?.value?.request as { annotations?: { note?: string } } | undefined)?.annotations?.note;
const read = async (at: Member, id: string) =>
  noteIn(await net.run(at.cluster.registers.read("template", id)));
const isWarned = ({ cluster }: Member) =>
  cluster.warnings.list().some(({ code }) => code === "voter_restored");
const warnings = ({ log }: Member) =>
  log.lines.filter(({ level, message }) => level === "warn" && message.includes("has forgotten"));
const at = (members: readonly Member[], index: number): Member => {
  const member = members[index];
  if (member === undefined) throw new Error(`there is not a member ${index}`);
  return member;
};

/**
 * Restores the last member's disk to a copy from before the others agreed to a change without `b`.
 */
async function forget(members: Member[], copied: "stopped" | "running"): Promise<Member> {
  const last = members.length - 1;
  let member = at(members, last);
  let copy;
  if (copied === "stopped") {
    await net.halt(member);
    copy = await member.database.copy();
    member = await net.again(member);
    await net.line.run(3_000);
  } else {
    copy = await member.database.copy();
    // An idle voter publishes its state once a minute.
    await net.line.run(70_000);
  }
  const away = members.slice(1, members.length - majoritySize(members.length) + 1);
  for (const one of away) net.down.add(`p${one.name}`);
  await write(at(members, 0), "kept", "7");
  await net.halt(member);
  for (const one of away) net.down.delete(`p${one.name}`);
  net.down.add("pa");
  members[last] = await net.again(member, copy);
  return at(members, last);
}

for (const copied of ["stopped", "running"] as const) {
  test(`a restored copy of a ${copied} voter loses no change`, async () => {
    const members = await voters(3);
    const restored = await forget(members, copied);
    const b = at(members, 1);
    for (const member of [b, restored]) {
      const text =
        "c was restored from an older copy of its disk and votes again once a and b are up";
      await expect(write(member, "kept", "8")).rejects.toMatchObject({
        code: "no_quorum",
        message: expect.stringContaining(text) as string,
      });
      expect(member.cluster.warnings.list()).toMatchObject([
        { code: "voter_restored", node_id: "c", detail: text },
      ]);
      expect(warnings(member)).toHaveLength(1);
    }
    net.down.delete("pa");
    await net.until("c to vote again", () => !isWarned(b) && !isWarned(restored));
    expect(await read(b, "kept")).toBe("7");
    // The restored voter counts again: with its help, a value that only `a` had is still found.
    net.down.add("pa");
    expect(await read(restored, "kept")).toBe("7");
    await write(restored, "kept", "8");
    expect(noteIn(b.catalog.get(CLUSTER, "template", "kept"))).toBe("8");
  });
}

test("of two voters, the other one is enough to recover", async () => {
  const members = await voters(2);
  const b = at(members, 1);
  await net.halt(b);
  const copy = await b.database.copy();
  const later = await net.again(b);
  await write(at(members, 0), "kept", "7");
  await net.halt(later);
  const restored = await net.again(b, copy);
  expect(await read(restored, "kept")).toBe("7");
  expect(warnings(restored)).toHaveLength(1);
  expect(isWarned(restored)).toBe(false);
});

test("of five voters, three others are enough to recover, and two are not", async () => {
  const members = await voters(5);
  const restored = await forget(members, "stopped");
  await net.until("e to vote again", () => !isWarned(restored));
  expect(warnings(restored)).toHaveLength(1);
  expect(await read(restored, "kept")).toBe("7");
  await net.halt(restored);
  const copy = await restored.database.copy();
  const later = await net.again(restored);
  await net.line.run(3_000);
  await net.halt(later);
  net.down.add("pb");
  const again = await net.again(restored, copy);
  await expect(write(again, "kept", "8")).rejects.toMatchObject({
    message: expect.stringContaining("once 3 of a, b, c, d are up") as string,
  });
});

test("a single voter recovers alone", async () => {
  const members = await voters(1);
  const a = at(members, 0);
  const copy = await a.database.copy();
  await write(a, "lost", "7");
  await net.halt(a);
  const restored = await net.again(a, copy);
  await write(restored, "new", "1");
  expect(await read(restored, "lost")).toBeUndefined();
});

test("a restart, a power cut or lost memory is not taken for an older copy", async () => {
  const members = await voters(3);
  const begin = async (index: number, prepare?: (member: Member) => Promise<void>) => {
    const member = at(members, index);
    await net.halt(member);
    await prepare?.(member);
    members[index] = await net.again(member);
  };
  let beat = 0;
  const works = async () => {
    await write(at(members, ++beat % 3), "kept", `${beat}`);
    await net.line.run(3_000);
    expect(members.flatMap(warnings)).toEqual([]);
  };
  await works();
  await begin(2);
  await works();
  for (const turn of [1, 2]) {
    // A power cut of all nodes loses what was not flushed.
    for (const member of members) {
      await member.catalog.merge([], {
        local: [{ table: "setting", key: "unflushed", value: turn }],
        sync: false,
      });
    }
    for (const member of members) await net.halt(member);
    for (const { database } of members) await database.crash();
    for (const index of [0, 1, 2]) members[index] = await net.again(at(members, index));
    await works();
  }
  await begin(1, async ({ database }) => {
    await database.batch([{ type: "del", key: "15!voter.heard" }], { sync: true });
  });
  await works();
});

test("voters that were all restored from different copies vote again, and report it", async () => {
  const members = await voters(3);
  const copies = [];
  for (const [index, member] of members.entries()) {
    copies.push(await member.database.copy());
    await write(at(members, 0), "kept", `${index}`);
    await net.line.run(70_000);
  }
  for (const member of [...members]) await net.halt(member);
  for (const index of [0, 1, 2])
    members[index] = await net.again(at(members, index), copies[index]);
  await net.until("all to vote", () => !members.some(isWarned));
  await write(at(members, 1), "kept", "9");
  expect(await read(at(members, 2), "kept")).toBe("9");
  const lines = members.flatMap(({ log }) => log.lines);
  expect(lines.filter(({ message }) => message.includes("are lost"))).not.toEqual([]);
});
