/** The program behind `npm run chaos`: reads its options, runs a campaign, keeps the evidence. */
import { spawnSync } from "node:child_process";
import { randomInt } from "node:crypto";
import { appendFileSync, mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { errorText } from "../../src/domain/index.ts";
import { Campaign } from "./campaign.ts";
import { FAULT_NAMES, GUEST_FAULT_NAMES, type FaultName } from "./faults.ts";
import { startFleet } from "./fleet.ts";
import { GuestUsers } from "./guest-users.ts";
import { runLong } from "./long/run.ts";
import { Users } from "./users.ts";

const USAGE = `npm run chaos -- [options]: five real daemons under load and faults
  --minutes N    begin new rounds for so long (default: 5)
  --rounds N     instead, run this many rounds with faults, whatever the host's speed
  --seed S       a whole number that decides the faults (default: a random one)
  --faults A,B   only these of ${FAULT_NAMES.join(", ")}
  --guests       real guests, which move, pause durably and read their images on demand;
                 with the fault lost-sandboxes instead of flipped-chunk and kill
  --long         instead of these faults: three nodes serve real clients for 90 minutes or
                 --minutes, hosts are replaced, and nothing may grow`;

function readOptions() {
  const text = { type: "string" } as const;
  const flag = { type: "boolean", default: false } as const;
  const options = {
    minutes: text,
    rounds: text,
    seed: text,
    faults: text,
    guests: flag,
    long: flag,
    help: flag,
  };
  try {
    const { values } = parseArgs({ options });
    const { seed = String(randomInt(1_000_000)), faults, guests, long, help } = values;
    const { minutes = long ? "90" : "5" } = values;
    if (help) {
      console.log(USAGE);
      process.exit(0);
    }
    if (!(Number(minutes) > 0)) throw new Error(`--minutes takes a number above 0, not ${minutes}`);
    const { rounds } = values;
    if (rounds !== undefined && !/^[1-9]\d*$/.test(rounds))
      throw new Error(`--rounds takes a whole number above 0, not ${rounds}`);
    if (rounds !== undefined && values.minutes !== undefined)
      throw new Error("give either --minutes or --rounds");
    if (long && (guests || rounds !== undefined || faults !== undefined))
      throw new Error("--long takes only --minutes and --seed");
    if (!/^\d{1,15}$/.test(seed)) throw new Error(`--seed takes a whole number, not ${seed}`);
    const known = guests ? GUEST_FAULT_NAMES : FAULT_NAMES;
    const names = (faults?.split(",") ?? known) as FaultName[];
    const unknown = names.find((name) => !known.includes(name));
    if (unknown !== undefined) throw new Error(`there is no fault "${unknown}"`);
    const only = (guests ? " --guests" : "") + (faults === undefined ? "" : ` --faults ${faults}`);
    const length = rounds === undefined ? { minutes: Number(minutes) } : { rounds: Number(rounds) };
    const longMinutes = long ? Number(minutes) : undefined;
    return { length, seed: Number(seed), names, guests, only, longMinutes };
  } catch (error) {
    console.error(`${errorText(error)}\n\n${USAGE}`);
    process.exit(2);
  }
}

const { length, seed, names, guests, only, longMinutes } = readOptions();
mkdirSync(".cache/chaos", { recursive: true });
const dir = mkdtempSync(resolve(`.cache/chaos/seed-${seed}-`));
const keep = (name: string, value: unknown) =>
  writeFileSync(join(dir, name), JSON.stringify(value, null, 2));

function note(line: string): void {
  appendFileSync(join(dir, "history.log"), `${new Date().toISOString()} ${line}\n`);
}

function say(line: string): void {
  console.log(line);
  note(line);
}

if (longMinutes !== undefined) {
  const hasPassed = await runLong({ minutes: longMinutes, seed, dir, output: { say, note } });
  process.exit(hasPassed ? 0 : 1);
}

say(`seed ${seed}: starting five daemons; logs go to ${dir}`);
const fleet = await startFleet(guests ? "qemu" : "exec");
const campaign = new Campaign(fleet, seed, { say, note }, (deps) =>
  guests ? new GuestUsers(deps) : new Users(deps),
);

/** The command that repeats the faults so far, also on a slower host. */
const repeatCommand = () =>
  `npm run chaos -- --rounds ${Math.max(1, campaign.begunRounds)} --seed ${seed}${only}`;

function keepLogs(): void {
  const { rounds, faults, requests, sights } = campaign;
  for (const { name, daemon } of fleet.hosts)
    writeFileSync(join(dir, `${name}.log`), daemon.output);
  keep("report.json", { command: repeatCommand(), rounds, faults, responses: requests.responses });
  keep("sights.json", sights);
}

function fail(error: unknown): never {
  keepLogs();
  for (const { name, daemon } of fleet.hosts) {
    daemon.signal("SIGKILL");
    spawnSync("cp", ["-a", daemon.dataDir, join(dir, name)]);
  }
  say(`\nFAILED\n${String(error instanceof Error ? error.message : error).slice(-4_000)}`);
  say(`\nlogs and data folders: ${dir}\nthe same faults again: ${repeatCommand()}`);
  process.exit(1);
}

process.on("uncaughtException", fail);
// Lets a run be examined while it lasts, or after it was interrupted.
setInterval(keepLogs, 10_000);
await campaign.run(length, names).catch(fail);
keepLogs();
const sum = (counts: number[]) => counts.reduce((a, b) => a + b, 0);
const responses = Object.values(campaign.requests.responses);
say(
  `seed ${seed} holds: ${campaign.rounds.length - 1} rounds, ` +
    `${sum(Object.values(campaign.faults))} faults, ` +
    `${sum(responses.flatMap((counts) => Object.values(counts)))} requests, ` +
    `${sum(responses.map((counts) => counts["done"] ?? 0))} of them successful`,
);
process.exit(0);
