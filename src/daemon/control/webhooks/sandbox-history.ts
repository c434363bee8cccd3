/**
 * Keeps the events of this node's sandboxes for a week, for clients that poll instead of listening.
 */
import { z } from "zod";
import {
  FairShares,
  LIMITS,
  deriveEvents,
  errorText,
  isDeleted,
  observeSandbox,
  observeTemplate,
  toLifecycleType,
  eventProject,
  type ChangeEvent,
  type EventData,
  type OwnEvent,
  type SandboxInfo,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { newEventId } from "./message.ts";

const ROW = "sandbox-event/";
const KEPT_MS = 7 * 24 * 3_600_000;
/** Events within this time share one write. */
const SAVE_MS = 1_000;
/** A request between members has at most 4 MiB, and labels can make an event large. */
const PAGE_CHARACTERS = 512 * 1_024;

export const keptEventSchema = z.object({
  id: z.string(),
  type: z.string(),
  timestamp: z.string(),
  data: z.record(z.string(), z.unknown()),
  /** The access token that started the sandbox. */
  token_id: z.string().optional(),
});
export type KeptEvent = z.infer<typeof keptEventSchema>;

export type SandboxHistoryDeps = NodeDeps<"nodeId" | "clock" | "random" | "log" | "catalog">;

export class SandboxHistory {
  readonly #deps: SandboxHistoryDeps;
  readonly #states = new Map<string, { data: EventData; tokenId: string | undefined }>();
  /** Snapshots of this node's sandboxes that are being taken. */
  readonly #creating = new Set<string>();
  readonly #unsaved: KeptEvent[] = [];
  #saved: Promise<unknown> = Promise.resolve();
  #sequence = 0;

  /** @param present the sandboxes from before this start, which get no event for being there */
  constructor(deps: SandboxHistoryDeps, present: readonly SandboxInfo[]) {
    this.#deps = deps;
    for (const info of present) this.#note(info);
  }

  hear({ type, subject, at, data, node_id }: ChangeEvent): void {
    if (type === "template") return this.#hearSnapshot(subject, at, data as TemplateRecord);
    if (type !== "sandbox" || data["status"] === "STARTING") return;
    // The node that finds a sandbox lost with its node keeps the event of its end.
    const last = data["last"] as SandboxInfo | undefined;
    if (last !== undefined && last.status !== "STARTING") this.#note(last);
    else if (node_id !== undefined) return;
    if (data["moved_to"] !== undefined) return void this.#states.delete(subject);
    const info = (data["deleted"] === true ? { ...data, status: "DELETED" } : data) as SandboxInfo;
    const before = this.#states.get(subject);
    const seen = observeSandbox(info, true);
    const token_id = before?.tokenId ?? info.token_id;
    const now = isDeleted(seen.data) ? { ...before?.data, ...seen.data } : seen.data;
    for (const type of data["arrived"] === true ? [] : deriveEvents(before?.data, seen)) {
      if (toLifecycleType(type, before?.data))
        this.#add({ type, timestamp: at, data: now }, token_id);
    }
    if (isDeleted(now)) this.#states.delete(subject);
    else this.#states.set(subject, { data: now, tokenId: token_id });
  }

  /** Returns the first events that fit, in the order of their times. */
  async find(
    fits: (event: KeptEvent) => boolean,
    { limit, isOldestFirst }: { readonly limit: number; readonly isOldestFirst: boolean },
  ): Promise<KeptEvent[]> {
    await this.save();
    const found: KeptEvent[] = [];
    const table = this.#deps.catalog.table("setting");
    for await (const [, row] of table.range({ prefix: ROW, reverse: !isOldestFirst })) {
      const event = keptEventSchema.safeParse(row).data;
      if (event !== undefined && fits(event) && found.push(event) >= limit) break;
    }
    return found;
  }

  /** Never rejects: no operation on a sandbox depends on its history. */
  async save(): Promise<void> {
    const { catalog, log } = this.#deps;
    const local = this.#unsaved.splice(0).map((value) => {
      const key = `${ROW}${value.timestamp}/${String(this.#sequence++).padStart(12, "0")}`;
      return { table: "setting", key, value } as const;
    });
    if (local.length > 0) {
      this.#saved = catalog.merge([], { local, sync: false }).catch((error: unknown) => {
        log.debug("events of sandboxes were not kept", { reason: errorText(error) });
      });
    }
    await this.#saved;
  }

  /** Passes all events to `send`, and deletes each page of them when that has resolved. */
  async handOver(send: (events: readonly KeptEvent[]) => Promise<void>): Promise<void> {
    const { catalog } = this.#deps;
    await this.save();
    const page = new Map<string, KeptEvent>();
    let characters = 0;
    const sendPage = async (): Promise<void> => {
      await send([...page.values()]);
      await catalog.merge([], {
        local: [...page.keys()].map((key) => ({ table: "setting", key })),
      });
      page.clear();
      characters = 0;
    };
    for await (const [key, row] of catalog.table("setting").range({ prefix: ROW })) {
      const event = keptEventSchema.safeParse(row).data;
      if (event === undefined) continue;
      page.set(key, event);
      characters += JSON.stringify(event).length;
      if (characters >= PAGE_CHARACTERS) await sendPage();
    }
    if (page.size > 0) await sendPage();
  }

  /** Stores another node's events. A repeated call writes the same rows. */
  async adopt(events: readonly KeptEvent[]): Promise<void> {
    const local = events.map((value, index) => {
      const key = `${ROW}${value.timestamp}/${String(index).padStart(12, "0")}/${value.id}`;
      return { table: "setting", key, value } as const;
    });
    await this.#deps.catalog.merge([], { local });
  }

  /** Deletes the events that are too old, or above their project's share. */
  async trim(): Promise<void> {
    const { catalog, clock } = this.#deps;
    const oldest = ROW + new Date(clock.now() - KEPT_MS).toISOString();
    const shares = new FairShares<string, undefined>(LIMITS.sandboxEventsKept);
    const gone: string[] = [];
    for await (const [key, row] of catalog.table("setting").range({ prefix: ROW })) {
      const project = eventProject((row as Partial<KeptEvent> | null)?.data);
      if (key < oldest) gone.push(key);
      else for (const displaced of shares.set(project, key, undefined)) gone.push(displaced.key);
    }
    const local = gone.map((key) => ({ table: "setting", key }) as const);
    if (local.length > 0) await catalog.merge([], { local, sync: false });
  }

  #note(info: SandboxInfo): void {
    const { data } = observeSandbox(info, true);
    this.#states.set(info.sandbox_id, { data, tokenId: info.token_id });
  }

  #hearSnapshot(id: string, timestamp: string, record: TemplateRecord): void {
    if (record.origin_node_id === this.#deps.nodeId && record.status === "CREATING") {
      this.#creating.add(id);
    } else if (this.#creating.delete(id) && record.status === "READY") {
      const sandbox = this.#states.get(record.origin_sandbox_id ?? "");
      const data = { ...observeTemplate(record, 0).data, labels: sandbox?.data["labels"] ?? {} };
      this.#add({ type: "snapshot.ready", timestamp, data }, sandbox?.tokenId);
    }
  }

  #add(event: Omit<OwnEvent, "id">, token_id: string | undefined): void {
    const { clock, random } = this.#deps;
    if (this.#unsaved.length === 0) clock.after(SAVE_MS, () => void this.save());
    const owner = token_id === undefined ? {} : { token_id };
    this.#unsaved.push({ id: newEventId(random), ...event, ...owner });
  }
}
