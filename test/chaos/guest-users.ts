/** Users of real guests. They write, read their images, pause and move, through any node. */
import { createHash } from "node:crypto";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import type { Row } from "../support/daemon.ts";
import { requestShell } from "../support/guest-shell.ts";
import { clusterViolations } from "./checks.ts";
import { DiskWatch } from "./disk-watch.ts";
import type { Host } from "./fleet.ts";
import { checkGuests, listPromised, MEMORY, type Guest } from "./guest-checks.ts";
import type { Load, LoadDeps } from "./load.ts";
import type { Reply } from "./requests.ts";
import type { Sight } from "./sight.ts";

const PACE_MS = 500;
const RESUME_MS = 2_000;
const MAX_GUESTS = 3;
/** Files of an image that no start reads, so guests keep fetching chunks. */
const PARTS = 32;
const PART_BYTES = 256 * 1024;
/** Rounds between two redos, which share a boot under faults. Later moves have to send bases. */
const REDO_ROUNDS = 3;
const SAMPLE_MS = 1_500;
const PROBED = {
  exposed_ports: [8080],
  container_overrides: { probe: { port: 8080 }, resources: { cpu: "1000m", mem: "128Mi" } },
};
const TEMPLATES: Readonly<Record<string, Row>> = {
  whole: PROBED,
  "one-copy": { ...PROBED, on_demand: true, copies: 1 },
  "two-copies": {
    on_demand: true,
    copies: 2,
    container_overrides: { resources: PROBED.container_overrides.resources },
  },
};
/** The writes show `DiskWatch` where the guest runs. */
const SETUP = `mkdir ${MEMORY}; busybox mount -t tmpfs none ${MEMORY}
(set +e; while :; do echo > /root/tick; busybox sync; sleep 1; done) > /dev/null 2>&1 &`;

export class GuestUsers implements Load {
  readonly basics = ["sandbox", "write", "read", "move", "durable pause", "resume", "seen running"];
  readonly #deps: LoadDeps;
  readonly #watch: DiskWatch;
  readonly #guests = new Map<string, Guest>();
  readonly #deleted = new Set<string>();
  /** Sandboxes that are being started or changed. Reads and moves may overlap with anything. */
  readonly #busy = new Set<string>();
  /** The MD5 sums of the parts of each template's image. */
  readonly #sums = new Map<string, string[]>();
  #starting = 0;
  #rounds = 0;
  #count = 0;

  constructor(deps: LoadDeps) {
    this.#deps = deps;
    this.#watch = new DiskWatch(deps.fleet.hosts);
  }

  async prepare(): Promise<void> {
    const { ledger, requests } = this.#deps;
    for (const [name, options] of Object.entries(TEMPLATES)) await this.#build(name, options);
    setInterval(() => {
      this.#markHurt();
      const { violations, running } = this.#watch.sample();
      ledger.wrong.push(...violations);
      if (running > 0) requests.count("seen running", "done");
    }, SAMPLE_MS);
  }

  async #build(name: string, options: Row): Promise<void> {
    const { fleet, dice, requests } = this.#deps;
    const parts = Array.from({ length: PARTS }, () => dice.bytes(PART_BYTES / 2).toString("hex"));
    const toSum = (part: string) => createHash("md5").update(`${part}\n`).digest("hex");
    this.#sums.set(name, parts.map(toSum));
    const pages = Object.fromEntries(parts.map((part, index) => [`part-${index}`, part]));
    const { reference } = await assembleDemoImage(join(fleet.dir, name), { pages });
    const { daemon } = requests.anyHost();
    const image = { source_image_ref: reference, writable_layer_size: "64Mi" };
    const { job_id } = await daemon.submit({ ...image, display_name: name, ...options });
    const { status, error_message } = await daemon.ended(job_id);
    if (status !== "READY") throw new Error(`the template ${name} has failed: ${error_message}`);
    const { artifact_digest } = await daemon.get(`/v1/templates/${name}`);
    this.#watch.images.add(String(artifact_digest).slice("sha256:".length));
  }

  async work(signal: AbortSignal): Promise<void> {
    const { requests } = this.#deps;
    const redo = { memory_only: true };
    const operations = [
      [8, (host: Host) => this.#start(host)],
      [12, (host: Host) => this.#change((guest) => this.#write(host, guest))],
      [12, (host: Host) => this.#withAny((guest) => this.#read(host, guest))],
      [10, (host: Host) => this.#withAny((guest) => this.#move(host, guest))],
      [4, (host: Host) => this.#change((guest) => this.#pause(host, guest))],
      [8, (host: Host) => this.#change((guest) => this.#resume(host, guest))],
      [1, (host: Host) => this.#change(({ id }) => this.#delete(host, id))],
      [1, (host: Host) => requests.send("gc", host, "POST /v1/gc")],
    ] as const;
    const redoing =
      ++this.#rounds % REDO_ROUNDS === 0 &&
      requests.send("redo", requests.anyHost(), "POST /v1/templates/whole/redo", redo);
    const working = Promise.all([requests.repeat(operations, PACE_MS, signal), redoing]);
    const ended = working.then(() => true);
    while (!(await Promise.race([ended, sleep(RESUME_MS, false)]))) {
      if (signal.aborted) await this.#resumeForCommands();
    }
  }

  /** A command that a pause has interrupted waits for a resume, which no user sends any more. */
  async #resumeForCommands(): Promise<void> {
    const { requests } = this.#deps;
    const open = [...requests.waiting].map(({ what }) => what);
    for (const guest of [...this.#guests.values()]) {
      const isAwaited = open.some((what) => what.endsWith(` read ${guest.id}`));
      if (isAwaited && !this.#busy.has(guest.id)) await this.#resume(requests.anyHost(), guest);
    }
  }

  check(sights: readonly Sight[]): string[] {
    const promises = { guests: this.#guests.values(), deleted: this.#deleted };
    return [...clusterViolations(sights, this.#deps.ledger), ...checkGuests(sights, promises)];
  }

  async useAll(): Promise<void> {
    const { ledger, requests } = this.#deps;
    for (const guest of [...this.#guests.values()]) {
      const host = requests.anyHost();
      const resumed = await this.#resume(host, guest);
      const { outcome, body } =
        resumed.outcome === "done" ? await this.#read(host, guest) : resumed;
      if (guest.isHurt) this.#guests.delete(guest.id);
      else if (outcome !== "done") {
        ledger.wrong.push(`lost: ${guest.id} cannot be used: ${JSON.stringify(body)}`);
      }
    }
    await this.#deleteOthers();
  }

  async deleteAll(): Promise<void> {
    const { ledger, requests } = this.#deps;
    this.#guests.clear();
    await this.#deleteOthers();
    this.#watch.images.clear();
    for (const name of Object.keys(TEMPLATES)) {
      const request = `DELETE /v1/templates/${name}`;
      const { outcome, body } = await requests.send("delete template", requests.anyHost(), request);
      if (outcome !== "done") ledger.wrong.push(`stuck: ${request}: ${JSON.stringify(body)}`);
    }
  }

  /** Deletes what open requests and failed disks have left, and the volumes without a sandbox. */
  async #deleteOthers(): Promise<void> {
    const { fleet, ledger, requests } = this.#deps;
    for (const host of fleet.hosts) {
      for (const { sandbox_id } of await host.daemon.items("/v1/sandboxes")) {
        const id = String(sandbox_id);
        if (this.#guests.has(id)) continue;
        const { outcome, body } = await this.#delete(host, id);
        if (outcome !== "done") ledger.wrong.push(`stuck: ${id} stays: ${JSON.stringify(body)}`);
      }
    }
    const host = requests.anyHost();
    const names = (await host.daemon.items("/v1/volumes")).map(({ name }) => String(name));
    if (new Set(names).size < names.length) ledger.wrong.push(`two owners: among ${names.join()}`);
    for (const name of names.filter((one) => !this.#guests.has(one))) {
      await requests.send("delete volume", host, `DELETE /v1/volumes/${name}`);
    }
  }

  #markHurt(): void {
    for (const id of this.#watch.listEndangered()) {
      const guest = this.#guests.get(id);
      if (guest !== undefined) guest.isHurt = true;
    }
  }

  async #withAny(work: (guest: Guest) => Promise<unknown>): Promise<void> {
    const guest = this.#deps.dice.pick([...this.#guests.values()]);
    if (guest !== undefined) await work(guest);
  }

  #change(work: (guest: Guest) => Promise<unknown>): Promise<void> {
    return this.#withAny(async (guest) => {
      if (this.#busy.has(guest.id)) return;
      this.#busy.add(guest.id);
      await work(guest);
      this.#busy.delete(guest.id);
    });
  }

  #shell(name: string, host: Host, id: string, script: string): Promise<Reply> {
    const response = requestShell(host.daemon, id, script);
    return this.#deps.requests.follow(name, host, `${name} ${id}`, response);
  }

  async #start(host: Host): Promise<void> {
    if (this.#guests.size + this.#starting >= MAX_GUESTS) return;
    const { dice, requests } = this.#deps;
    const id = `sb-${++this.#count}`;
    const template = dice.pick(Object.keys(TEMPLATES)) ?? "";
    const [hasVolume, isDurable] = [dice.below(2) === 0, dice.below(3) > 0];
    this.#starting++;
    try {
      const volume = { name: id, size_bytes: 2 ** 25, node: host.name };
      if (hasVolume) await requests.send("volume", host, "POST /v1/volumes", volume);
      const { outcome } = await requests.send("sandbox", host, "POST /v1/sandboxes", {
        template_id: template,
        sandbox_id: id,
        node: "self",
        ...(isDurable && { durable: true }),
        ...(hasVolume && { volumes: [{ name: id, path: "/data" }] }),
      });
      if (outcome !== "done") return;
      const folders = [MEMORY, "/root", ...(hasVolume ? ["/data"] : [])];
      const guest = { id, template, folders, isDurable, word: "", isHurt: host.isDiskFailing };
      if (await this.#write(host, guest, SETUP)) this.#guests.set(id, guest);
      else await this.#delete(host, id);
    } finally {
      this.#starting--;
    }
  }

  /** @returns whether the guest has confirmed a new word */
  async #write(host: Host, guest: Guest, before = ""): Promise<boolean> {
    const word = `word-${++this.#count}`;
    const writes = guest.folders.map((folder) => `echo ${word} > ${folder}/${word}`);
    const script = ["set -e", before, ...writes].join("\n");
    const { body } = await this.#shell("write", host, guest.id, script);
    if (body["exit_code"] === 0) guest.word = word;
    return body["exit_code"] === 0;
  }

  /** Compares the guest's words and a part of its image with what they must be. */
  async #read(host: Host, guest: Guest): Promise<Reply> {
    const { dice, ledger } = this.#deps;
    const part = dice.below(PARTS);
    const files = listPromised(guest);
    const script = `echo 3 > /proc/sys/vm/drop_caches
for file in ${files.join(" ")}; do echo "$file has $(cat $file)."; done
busybox tail -c ${PART_BYTES + 1} /www/cgi-bin/part-${part} | busybox md5sum
busybox dmesg | busybox grep -E 'I/O error|EXT4-fs error'; echo complete`;
    const wasHurt = guest.isHurt;
    const reply = await this.#shell("read", host, guest.id, script);
    this.#markHurt();
    const output = String(reply.body["output"]);
    // A pause, a move or a deletion may end the command.
    if (!output.endsWith("complete\n") || guest.isHurt !== wasHurt) return reply;
    const fail = (what: string) => ledger.wrong.push(`${what} in ${guest.id}: ${output}`);
    for (const file of files) {
      if (!output.includes(`${file} has ${file.split("/").at(-1)}.`)) fail(`lost: ${file}`);
    }
    if (guest.isHurt) return reply;
    if (!output.includes(this.#sums.get(guest.template)?.[part] ?? "?")) fail("damaged: the image");
    if (output.includes(" error")) fail("damaged: an I/O error");
    return reply;
  }

  #move(host: Host, { id }: Guest): Promise<Reply> {
    const { dice, requests } = this.#deps;
    const target = dice.below(3) === 0 ? {} : { node: requests.anyHost().name };
    return requests.send("move", host, `POST /v1/sandboxes/${id}/move`, target);
  }

  async #pause(host: Host, guest: Guest): Promise<void> {
    if (!(await this.#write(host, guest))) return;
    const request = `POST /v1/sandboxes/${guest.id}/pause`;
    const name = guest.isDurable ? "durable pause" : "pause";
    const { outcome } = await this.#deps.requests.send(name, host, request, {});
    if (outcome === "done" && guest.isDurable) guest.saved = guest.word;
  }

  #resume(host: Host, { id }: Guest): Promise<Reply> {
    return this.#deps.requests.send("resume", host, `POST /v1/sandboxes/${id}/resume`, {});
  }

  async #delete(host: Host, id: string): Promise<Reply> {
    this.#guests.delete(id);
    const request = `DELETE /v1/sandboxes/${id}`;
    const reply = await this.#deps.requests.send("delete sandbox", host, request);
    if (reply.outcome === "done") this.#deleted.add(id);
    return reply;
  }
}
