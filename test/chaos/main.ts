/** The program behind `npm run chaos`: reads its options, runs a campaign, keeps the evidence. */
import { spawnSync } from "node:child_process";
import { randomInt } from "node:crypto";
import { appendFileSync, mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { errorText } from "../../src/domain/index.ts";
import { Campaign } from "./campaign.ts";
import { FAULT_NAMES, type FaultName } from "./faults.ts";
import { startFleet } from "./fleet.ts";

const USAGE = `npm run chaos -- [options]: five real daemons under load and faults
  --minutes N    begin new rounds for so long (default: 5)
  --seed S       a whole number that decides the faults (default: a random one)
  --faults A,B   only these of ${FAULT_NAMES.join(", ")}`;

function readOptions() {
  const text = { type: "string" } as const;
  const options = { minutes: text, seed: text, faults: text, help: { type: "boolean" } } as const;
  try {
    const { values } = parseArgs({ options });
    const { minutes = "5", seed = String(randomInt(1_000_000)), faults, help } = values;
    if (help === true) {
      console.log(USAGE);
      process.exit(0);
    }
    if (!(Number(minutes) > 0)) throw new Error(`--minutes takes a number above 0, not ${minutes}`);
    if (!/^\d{1,15}$/.test(seed)) throw new Error(`--seed takes a whole number, not ${seed}`);
    const names = (faults?.split(",") ?? FAULT_NAMES) as FaultName[];
    const unknown = names.find((name) => !FAULT_NAMES.includes(name));
    if (unknown !== undefined) throw new Error(`there is no fault "${unknown}"`);
    const only = faults === undefined ? "" : ` --faults ${faults}`;
    const command = `npm run chaos -- --minutes ${minutes} --seed ${seed}${only}`;
    return { minutes: Number(minutes), seed: Number(seed), names, command };
  } catch (error) {
    console.error(`${errorText(error)}\n\n${USAGE}`);
    process.exit(2);
  }
}

const { minutes, seed, names, command } = readOptions();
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

say(`seed ${seed}: starting five daemons; logs go to ${dir}`);
const fleet = await startFleet();
const campaign = new Campaign(fleet, seed, { say, note });

function keepLogs(): void {
  const { rounds, faults, users, sights } = campaign;
  for (const { name, daemon } of fleet.hosts)
    writeFileSync(join(dir, `${name}.log`), daemon.output);
  keep("report.json", { command, rounds, faults, responses: users.responses });
  keep("sights.json", sights);
}

function fail(error: unknown): never {
  keepLogs();
  for (const { name, daemon } of fleet.hosts) {
    daemon.signal("SIGKILL");
    spawnSync("cp", ["-a", daemon.dataDir, join(dir, name)]);
  }
  say(`\nFAILED\n${String(error instanceof Error ? error.message : error).slice(-4_000)}`);
  say(`\nlogs and data folders: ${dir}\nthe same faults again: ${command}`);
  process.exit(1);
}

process.on("uncaughtException", fail);
// Lets a run be examined while it lasts, or after it was interrupted.
setInterval(keepLogs, 10_000);
await campaign.run(minutes, names).catch(fail);
keepLogs();
const sum = (counts: number[]) => counts.reduce((a, b) => a + b, 0);
const responses = Object.values(campaign.users.responses);
say(
  `seed ${seed} holds: ${campaign.rounds.length - 1} rounds, ` +
    `${sum(Object.values(campaign.faults))} faults, ` +
    `${sum(responses.flatMap((counts) => Object.values(counts)))} requests, ` +
    `${sum(responses.map((counts) => counts["done"] ?? 0))} of them successful`,
);
process.exit(0);
