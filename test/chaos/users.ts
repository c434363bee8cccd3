/** Users who work with any node, whatever state it is in, and record the responses. */
import { join } from "node:path";
import { assembleOciLayout } from "../support/oci-image.ts";
import { violations } from "./checks.ts";
import type { Dice } from "../support/dice.ts";
import type { Fleet, Host } from "./fleet.ts";
import { ABSENT, PRESENT, type Ledger, type Outcome } from "./ledger.ts";
import type { Load, LoadDeps } from "./load.ts";
import type { Operations, Reply, Requests } from "./requests.ts";
import type { Sight } from "./sight.ts";

const PACE_MS = 150;
const MAX_OBJECTS = {
  templates: 6,
  snapshots: 4,
  sandboxes: 6,
  jobs: 2,
  images: 8,
  tags: 4,
} as const;
const PORT = 8080;
/** The word of a guest that was started from damaged memory. */
const ANY_WORD = "any word";

const isSnapshot = (id: string) => id.startsWith("snap-");

export class Users implements Load {
  readonly basics = ["build", "tag", "label", "resolve", "sandbox", "snapshot", "gc"];
  readonly #fleet: Fleet;
  readonly #ledger: Ledger;
  readonly #dice: Dice;
  readonly #requests: Requests;
  readonly #busy = new Set<string>();
  /** Jobs whose end nobody has seen yet. */
  readonly #building = new Set<string>();
  /** The sandbox of each snapshot. */
  readonly #origins = new Map<string, string>();
  #count = 0;

  constructor({ fleet, ledger, dice, requests }: LoadDeps) {
    this.#fleet = fleet;
    this.#ledger = ledger;
    this.#dice = dice;
    this.#requests = requests;
  }

  async prepare(): Promise<void> {
    for (let index = 0; index < MAX_OBJECTS.images; index++) {
      const file = { path: "data", type: "file" as const, content: this.#dice.bytes(150_000) };
      const image = { layers: [{ entries: [file] }], tag: "demo" };
      await assembleOciLayout(join(this.#fleet.dir, `image-${index}`), image);
    }
  }

  work(signal: AbortSignal): Promise<void> {
    const operations: Operations = [
      [3, (host) => this.#build(host)],
      [8, (host) => this.#follow(host)],
      [1, (host) => this.#redo(host)],
      [8, (host) => this.#tag(host)],
      [8, (host) => this.#label(host)],
      [12, (host) => this.#resolve(host)],
      [5, (host) => this.#start(host)],
      [3, () => this.#stop()],
      [3, (host) => this.#snapshot(host)],
      [2, (host) => this.#rollBack(host)],
      [1, (host) => this.#deliver(host)],
      [5, (host) => this.#delete(host)],
      [1, (host) => this.#request("gc", host, "POST /v1/gc")],
    ];
    return this.#requests.repeat(operations, PACE_MS, signal);
  }

  check = (sights: readonly Sight[]): string[] => violations(sights, this.#ledger);

  /**
   * Uses everything that was acknowledged: resolves templates, queries guests, starts snapshots.
   */
  async useAll(): Promise<void> {
    const { templates, sandboxes, words, wrong } = this.#ledger;
    const isSound = (id: string) => !words.of(id).includes(ANY_WORD);
    for (const id of sandboxes
      .ids()
      .filter((one) => sandboxes.is(one, "RUNNING") && isSound(one))) {
      if (!(await this.#hear(id))) wrong.push(`lost: the guest of ${id} does not respond`);
    }
    for (const id of templates.ids().filter((one) => templates.is(one, PRESENT) && isSound(one))) {
      if (this.#ledger.isDamaged(this.#home(id).name, id)) continue;
      const { outcome, body } = isSnapshot(id)
        ? await this.#run(this.#home(id), id)
        : await this.#request("resolve", this.#anyHost(), "POST /v1/resolve", { template_id: id });
      if (outcome !== "done") wrong.push(`lost: ${id} cannot be used: ${JSON.stringify(body)}`);
      else if (isSnapshot(id)) await this.#end(String(body["sandbox_id"]));
    }
  }

  async deleteAll(): Promise<void> {
    const { templates, sandboxes, wrong } = this.#ledger;
    for (const id of sandboxes.living()) await this.#end(id);
    for (const id of templates.living()) {
      const { outcome, body } = await this.#remove(this.#anyHost(), id, "?force=true");
      if (outcome === "done" || body["status"] === 404) continue;
      wrong.push(`stuck: ${id} cannot be deleted: ${JSON.stringify(body)}`);
    }
  }

  #request: Requests["send"] = (...request) => this.#requests.send(...request);
  #anyHost = (): Host => this.#requests.anyHost();

  #home(id: string): Host {
    const node = this.#ledger.homes.get(id);
    return this.#fleet.hosts.find(({ name }) => name === node) ?? this.#anyHost();
  }

  #templates = (): string[] => this.#ledger.templates.living().filter((id) => !isSnapshot(id));
  #snapshots = (): string[] => this.#ledger.templates.living().filter(isSnapshot);

  /** Works on one of the subjects that no other user is changing. */
  async #withOne(ids: readonly string[], work: (id: string) => Promise<unknown>): Promise<void> {
    const id = this.#dice.pick(ids.filter((one) => !this.#busy.has(one)));
    if (id === undefined) return;
    this.#busy.add(id);
    await work(id);
    this.#busy.delete(id);
  }

  get #mayBuild(): boolean {
    const requests = [...this.#requests.waiting].filter(({ what }) => /from-image|redo/.test(what));
    return requests.length + this.#building.size < MAX_OBJECTS.jobs;
  }

  async #build(host: Host): Promise<void> {
    if (this.#templates().length >= MAX_OBJECTS.templates || !this.#mayBuild) return;
    const nodes = this.#dice.shuffled(this.#fleet.hosts).slice(this.#dice.below(3));
    const { outcome, body } = await this.#request("build", host, "POST /v1/templates/from-image", {
      source_image_ref: `oci:${this.#fleet.dir}/image-${this.#dice.below(MAX_OBJECTS.images)}:demo`,
      writable_layer_size: "16Mi",
      exposed_ports: [PORT],
      container_overrides: { probe: { port: PORT, path: "/" }, resources: { mem: "64Mi" } },
      distribution_scope: nodes.map(({ name }) => name),
      ...(this.#dice.below(2) === 0 ? { on_demand: true, copies: 1 + this.#dice.below(2) } : {}),
    });
    if (outcome !== "done") return;
    this.#ledger.jobs.set(String(body["job_id"]), String(body["template_id"]));
    this.#ledger.templates.note(String(body["template_id"]), PRESENT, "unknown");
    this.#building.add(String(body["job_id"]));
  }

  #follow(host: Host): Promise<void> {
    const { jobs, doomed, templates } = this.#ledger;
    return this.#withOne([...this.#building], async (jobId) => {
      const id = jobs.get(jobId) ?? "";
      const { status } = (await this.#request("job", host, `GET /v1/jobs/${jobId}`)).body;
      if (status === "READY" && !doomed.has(id)) templates.note(id, PRESENT, "done");
      if (status === "READY" || status === "FAILED" || doomed.has(id)) this.#building.delete(jobId);
    });
  }

  async #redo(host: Host): Promise<void> {
    const id = this.#dice.pick(this.#templates());
    if (id === undefined || !this.#mayBuild) return;
    const { outcome, body } = await this.#request(
      "redo",
      host,
      `POST /v1/templates/${id}/redo`,
      {},
    );
    if (outcome !== "done") return;
    this.#ledger.jobs.set(String(body["job_id"]), id);
    this.#building.add(String(body["job_id"]));
  }

  #tag(host: Host): Promise<void> {
    return this.#withOne([`tag-${this.#dice.below(MAX_OBJECTS.tags)}`], async (name) => {
      const id = this.#dice.pick([ABSENT, ...this.#templates()]);
      const { outcome } = await (id === ABSENT
        ? this.#request("delete tag", host, `DELETE /v1/tags/${name}`)
        : this.#request("tag", host, `PUT /v1/tags/${name}`, { template_id: id }));
      this.#ledger.tags.note(name, id, outcome);
    });
  }

  #label(host: Host): Promise<void> {
    return this.#withOne(this.#templates(), async (id) => {
      const sent = { labels: { mark: `m${++this.#count}` } };
      const { outcome } = await this.#request(
        "label",
        host,
        `PUT /v1/templates/${id}/labels`,
        sent,
      );
      this.#ledger.labels.note(id, sent.labels.mark, outcome);
    });
  }

  async #resolve(host: Host): Promise<void> {
    const id = this.#dice.pick([...this.#templates(), ...this.#ledger.tags.living()]);
    if (id !== undefined)
      await this.#request("resolve", host, "POST /v1/resolve", { template_id: id });
  }

  /** Sandboxes race with deletions on purpose, so their template is not reserved. */
  async #start(host: Host): Promise<void> {
    const from = this.#dice.pick(this.#ledger.templates.living());
    if (from === undefined || this.#ledger.sandboxes.living().length >= MAX_OBJECTS.sandboxes)
      return;
    await this.#run(isSnapshot(from) && this.#dice.below(2) === 0 ? this.#home(from) : host, from);
  }

  async #run(host: Host, from: string): Promise<Reply> {
    const { sandboxes, homes, words } = this.#ledger;
    const id = `sb-${++this.#count}`;
    homes.set(id, host.name);
    this.#busy.add(id);
    const sent = { template_id: from, sandbox_id: id };
    const reply = await this.#request("sandbox", host, "POST /v1/sandboxes", sent);
    sandboxes.note(id, "RUNNING", reply.outcome);
    // A node without a replica passes the start on.
    if (reply.outcome === "done") homes.set(id, String(reply.body["node_id"]));
    if (isSnapshot(from)) this.#copyWord(from, id, "done");
    else words.note(id, "as built", "done");
    if (reply.outcome === "done") await this.#hear(id);
    this.#busy.delete(id);
    return reply;
  }

  #copyWord(from: string, to: string, outcome: Outcome): void {
    const { words } = this.#ledger;
    if (outcome === "refused") return;
    words.of(from).forEach((word, at) => words.note(to, word, at === 0 ? outcome : "unknown"));
    if (this.#ledger.isDamaged(this.#home(to).name, from)) words.note(to, ANY_WORD, "unknown");
  }

  /** Reads the word in a guest's memory, after setting it if one is given. */
  async #talk(id: string, word = ""): Promise<string | undefined> {
    const host = this.#home(id);
    const { body } = await this.#request("show sandbox", host, `GET /v1/sandboxes/${id}`);
    const port = (body["ports"] as Record<string, { port: number }> | undefined)?.[PORT]?.port;
    if (port === undefined) return undefined;
    const url = `http://127.0.0.1:${port}/note?${word}`;
    return host.run("curl", "-sf", "--noproxy", "*", "-m", "30", url).catch(() => undefined);
  }

  /** Compares a guest's memory with the ledger. Returns whether the guest responded. */
  async #hear(id: string): Promise<boolean> {
    const word = await this.#talk(id);
    // The reference guest reads its word from the disk, and has none while that fails.
    if (word === undefined || word === "") return false;
    const known = this.#ledger.words.of(id);
    if (![word, ABSENT, ANY_WORD].some((one) => known.includes(one))) {
      this.#ledger.wrong.push(`lost: ${id} remembers "${word}", not ${known.join(" or ")}`);
    }
    return true;
  }

  #stop(): Promise<void> {
    return this.#withOne(this.#ledger.sandboxes.living(), (id) => this.#end(id));
  }

  async #end(id: string): Promise<void> {
    const { sandboxes, wrong } = this.#ledger;
    const reply = await this.#request(
      "delete sandbox",
      this.#home(id),
      `DELETE /v1/sandboxes/${id}`,
    );
    const isGone = reply.body["code"] === "sandbox_not_found";
    if (isGone && !sandboxes.of(id).includes(ABSENT)) wrong.push(`lost: sandbox ${id} is unknown`);
    sandboxes.note(id, ABSENT, isGone ? "done" : reply.outcome);
    if (reply.outcome === "unknown") sandboxes.note(id, "STOPPED", "unknown");
  }

  async #snapshot(host: Host): Promise<void> {
    const { sandboxes, words, templates, homes } = this.#ledger;
    if (this.#snapshots().length >= MAX_OBJECTS.snapshots) return;
    await this.#withOne(sandboxes.living(), async (id) => {
      const word = `w${++this.#count}`;
      // A rollback without a response may still replace the word.
      const isSure = (await this.#talk(id, word)) === word && words.of(id).length === 1;
      words.note(id, word, isSure ? "done" : "unknown");
      const reply = await this.#request("snapshot", host, `POST /v1/sandboxes/${id}/snapshots`, {});
      if (reply.outcome !== "done") return;
      const made = String(reply.body["snapshot_id"]);
      templates.note(made, PRESENT, "done");
      homes.set(made, this.#home(id).name);
      this.#origins.set(made, id);
      this.#copyWord(id, made, "done");
    });
  }

  async #rollBack(host: Host): Promise<void> {
    const snapshot_id = this.#dice.pick(this.#snapshots()) ?? "";
    const own = this.#ledger.sandboxes
      .living()
      .filter((id) => id === this.#origins.get(snapshot_id));
    await this.#withOne(own, async (id) => {
      const request = `POST /v1/sandboxes/${id}/rollback`;
      const { outcome } = await this.#request("rollback", host, request, { snapshot_id });
      this.#copyWord(snapshot_id, id, outcome);
      if (outcome === "done") await this.#hear(id);
    });
  }

  async #deliver(host: Host): Promise<void> {
    const id = this.#dice.pick(this.#snapshots());
    const sent = { nodes: [this.#anyHost().name] };
    if (id !== undefined)
      await this.#request("deliver", host, `POST /v1/snapshots/${id}/nodes`, sent);
  }

  /** Leaves some of each kind, so that they survive several faults. */
  #delete(host: Host): Promise<void> {
    const kinds = [this.#templates(), this.#snapshots()].filter((ids) => ids.length > 3);
    return this.#withOne(kinds.flat(), (id) => this.#remove(host, id));
  }

  /** @param query for a template */
  async #remove(host: Host, id: string, query = ""): Promise<Reply> {
    const { templates, doomed } = this.#ledger;
    const wasDoomed = doomed.has(id);
    doomed.add(id);
    const kind = isSnapshot(id) ? "snapshot" : "template";
    const path = `/v1/${kind}s/${id}${kind === "template" ? query : ""}`;
    const reply = await this.#request(`delete ${kind}`, host, `DELETE ${path}`);
    if (reply.outcome === "refused" && !wasDoomed) doomed.delete(id);
    templates.note(id, ABSENT, reply.outcome);
    return reply;
  }
}
