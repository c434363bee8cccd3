/**
 * Observes templates, snapshots and builds in this node's catalog. Every node does so, whichever
 * has made the change: it may be dead by now.
 */
import {
  CLUSTER,
  isNews,
  observeBuild,
  observeTemplate,
  withKnown,
  findCarriedId,
  toCarrierId,
  type Catalog,
  type Entry,
  type JobRecord,
  type Observation,
  type Outbox,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { Channel } from "./channel.ts";
import { inSlices } from "./retry.ts";
import type { WebhookDeps } from "./ports.ts";

export interface TemplateWatchDeps extends WebhookDeps {
  readonly catalog: Catalog;
  /** False while this node may lack records that others have. */
  readonly isInTouch: () => boolean;
}

function observed(entry: Entry | undefined): [subject: string, Observation] | undefined {
  // Receivers know a template under one id, whatever architectures it has.
  if (entry?.value !== undefined && "variant_of" in entry.value) return undefined;
  if (entry?.kind === "template") {
    return [entry.id, observeTemplate(entry.value as TemplateRecord | undefined, entry.version)];
  }
  if (entry?.kind !== "job" || entry.value === undefined) return undefined;
  const job = entry.value as JobRecord;
  const seen = observeBuild(job);
  return seen && [job.template_id, seen];
}

export class TemplateWatch {
  readonly #deps: TemplateWatchDeps;
  readonly #channel: Channel;
  /** Versions of the outboxes in which the last sweep has found something to remove. */
  #untidy = new Map<string, number | undefined>();

  constructor(deps: TemplateWatchDeps, channel: Channel) {
    this.#deps = deps;
    this.#channel = channel;
  }

  get isWatching(): boolean {
    return this.#deps.webhooks.wantsTemplates();
  }

  hear(entry: Entry): void {
    if (entry.kind !== "cluster") return this.#observe(entry);
    const subject = findCarriedId("outbox", entry);
    if (subject === undefined) return;
    this.#channel.plan(subject);
    // A node that is behind may have added a state which the template has left again.
    this.#observe(this.#deps.catalog.get(CLUSTER, "template", subject));
  }

  /** Observes what has changed while this node was not watching. */
  async catchUp(): Promise<void> {
    if (this.isWatching) await this.#forAll((entry) => this.#observe(entry));
  }

  /**
   * Notes the present state of everything without events. Call it before the first webhook for
   * templates is written: from then on, a template without an outbox is a new one.
   * @throws AppError no_quorum
   */
  async notePresent(): Promise<void> {
    const { outboxes } = this.#channel;
    await this.#forAll(async (entry) => {
      const [subject = "", seen] = observed(entry) ?? [];
      if (this.isWatching || seen === undefined || !isNews(outboxes.get(subject), seen)) return;
      await outboxes.update(subject, (outbox) => withKnown(outbox, seen));
    });
  }

  /**
   * Removes from the outboxes what refers to no record any more. Records arrive in any order, so
   * that takes two sweeps in a row which find the same outbox.
   */
  async sweep(): Promise<void> {
    const { catalog, isInTouch } = this.#deps;
    const { outboxes, recorder } = this.#channel;
    const before = this.#untidy;
    this.#untidy = new Map();
    if (!isInTouch()) return;
    await inSlices(this.#deps, outboxes.subjects(), async (subject) => {
      const outbox = outboxes.get(subject);
      const tidy = this.#tidied(subject, outbox);
      const isMissed = this.isWatching && outbox.state && this.#isForgotten("template", subject);
      if (tidy === outbox && isMissed !== true) return;
      const version = catalog.get(CLUSTER, "cluster", toCarrierId("outbox", subject))?.version;
      this.#untidy.set(subject, version);
      if (before.get(subject) !== version) return;
      if (isMissed === true) {
        return recorder.observe(subject, observeTemplate(undefined, outbox.version + 1));
      }
      const text = JSON.stringify(outbox);
      await outboxes.update(subject, (now) => (JSON.stringify(now) === text ? tidy : now));
    });
  }

  /**
   * Keeps an outbox as long as the tombstones of its template and its jobs. Those stay until every
   * member has them, so no node can come back with an old state that would count as new.
   */
  #tidied(subject: string, outbox: Outbox): Outbox | null {
    const rest = this.#channel.withoutRemoved(outbox);
    const jobs = rest.jobs.filter((id) => !this.#isForgotten("job", id));
    const isOver = jobs.length === 0 && this.#isForgotten("template", subject);
    if (rest.events.length === 0 && (isOver || !this.isWatching)) return null;
    return jobs.length === rest.jobs.length ? rest : { ...rest, jobs };
  }

  #isForgotten(kind: "template" | "job", id: string): boolean {
    const { catalog } = this.#deps;
    return (catalog.get(CLUSTER, kind, id) ?? catalog.quarantinedRow(kind, id)) === undefined;
  }

  #observe(entry: Entry | undefined): void {
    const found = this.isWatching ? observed(entry) : undefined;
    if (found !== undefined) this.#channel.recorder.observe(...found);
  }

  /** Visits the templates, the tombstones of those that have an outbox, and then the jobs. */
  async #forAll(visit: (entry: Entry | undefined) => unknown): Promise<void> {
    const { catalog } = this.#deps;
    for (const kind of ["template", "job"] as const) {
      const ids = new Set(kind === "template" ? this.#channel.outboxes.subjects() : []);
      for (const { id } of catalog.list(kind, { owner: CLUSTER })) ids.add(id);
      await inSlices(this.#deps, [...ids], (id) => visit(catalog.get(CLUSTER, kind, id)));
    }
  }
}
