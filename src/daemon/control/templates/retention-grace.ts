/**
 * Counts the time between the announcement of a template's deletion and the deletion. The deciding
 * node adds the monotonic time between two of its rounds, but only if the template was due in both.
 * The template's record stores the sum for a restart and for the next deciding node.
 */
import {
  LIMITS,
  errorText,
  goesAt,
  isStanding,
  isWorthStoring,
  timestampNow,
  type Clock,
  type RetentionItem,
  type RetentionNotice,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

export type GraceDeps = NodeDeps<"clock" | "log" | "records">;

export interface DueTemplate {
  readonly item: RetentionItem;
  /** Rule that makes the template due. */
  readonly basis: string;
  readonly graceMs: number;
}

/** After a longer pause between two rounds, this process or its host was suspended. */
const MAX_BETWEEN_MS = 5 * 60_000;

interface Round {
  readonly atMs: number;
  /** Offset between the wall clock and the monotonic clock. */
  readonly offsetMs: number;
}

export class RetentionGrace {
  readonly #deps: GraceDeps;
  #last: Round | undefined;
  /** Time since the last round that counted. Undefined if this round adds nothing. */
  #passedMs: number | undefined;
  /** By template id: the announcement, and the time counted until the last round. */
  #counted = new Map<string, { readonly announced_at: string; readonly ms: number }>();

  constructor(deps: GraceDeps) {
    this.#deps = deps;
  }

  /** Begins a round. @returns true if the wall clock was set since the last one */
  begin(): boolean {
    const { clock } = this.#deps;
    const atMs = clock.monotonic();
    const last = this.#last;
    this.#last = { atMs, offsetMs: clock.now() - atMs };
    const passedMs = last === undefined ? Infinity : atMs - last.atMs;
    this.#passedMs = passedMs <= MAX_BETWEEN_MS ? passedMs : undefined;
    if (last === undefined) return false;
    return Math.abs(this.#last.offsetMs - last.offsetMs) > LIMITS.clockSkewMs;
  }

  /** Skips a round, because another node decides or this node may lack records. */
  pause(): void {
    this.#counted.clear();
  }

  /** Withdraws all other announcements. @returns false if some could not be written yet */
  async withdraw(reason: string, due: ReadonlySet<string> = new Set()): Promise<boolean> {
    const { records, log } = this.#deps;
    let isDone = true;
    for (const { template_id, retention_notice } of [...records.list("template")]) {
      if (retention_notice === undefined || due.has(template_id)) continue;
      this.#counted.delete(template_id);
      const written = await this.#write(template_id, () => undefined);
      if (written === true) {
        log.info("retention no longer plans to delete a template", { template_id, reason });
      }
      isDone &&= written !== undefined;
    }
    return isDone;
  }

  /**
   * Announces templates that are due for the first time. @returns those whose grace period is over
   */
  async count(due: readonly DueTemplate[]): Promise<RetentionItem[]> {
    const { records, clock } = this.#deps;
    const before = this.#counted;
    this.#counted = new Map();
    const over: RetentionItem[] = [];
    for (const { item, basis, graceMs } of due) {
      const { template_id: id } = item;
      const notice = records.get("template", id)?.retention_notice;
      if (!isStanding(notice, basis, clock.now())) {
        await this.#announce(item, basis, graceMs);
        continue;
      }
      const { announced_at } = notice;
      const known = before.get(id);
      const isKnown = known?.announced_at === announced_at;
      const ms = isKnown ? known.ms + (this.#passedMs ?? 0) : notice.counted_ms;
      this.#counted.set(id, { announced_at, ms });
      if (ms >= graceMs) over.push(item);
      else if (isWorthStoring(notice, ms)) await this.#store(id, notice, ms);
    }
    return over;
  }

  async #announce(item: RetentionItem, basis: string, grace_ms: number): Promise<void> {
    const { clock, log } = this.#deps;
    const { template_id, reason, line } = item;
    const at = timestampNow(clock);
    const notice: RetentionNotice = {
      basis,
      reason,
      grace_ms,
      counted_ms: 0,
      announced_at: at,
      counted_at: at,
    };
    if ((await this.#write(template_id, () => notice)) !== true) return;
    this.#counted.set(template_id, { announced_at: at, ms: 0 });
    log.warn("retention is going to delete a template: use, tag or protect it to keep it", {
      template_id,
      line,
      reason,
      due_at: goesAt(notice),
    });
  }

  async #store(id: string, { announced_at }: RetentionNotice, countedMs: number): Promise<void> {
    const counted_at = timestampNow(this.#deps.clock);
    await this.#write(id, (current) =>
      current?.announced_at === announced_at
        ? { ...current, counted_ms: countedMs, counted_at }
        : current,
    );
  }

  /** @returns true if the record was changed, undefined if the next round has to try again */
  async #write(
    templateId: string,
    change: (current: RetentionNotice | undefined) => RetentionNotice | undefined,
  ): Promise<boolean | undefined> {
    const { records, log } = this.#deps;
    let isChanged = false;
    try {
      await records.update("template", templateId, (current) => {
        const { retention_notice: before, ...rest } = current ?? {};
        const next = change(before);
        // A deletion in progress relies on the record's version, so the record must not change.
        isChanged = current !== undefined && current.status !== "DELETING" && next !== before;
        if (!isChanged) return undefined;
        // The template itself is unchanged, so `updated_at` stays.
        const kept = rest as TemplateRecord;
        return next === undefined ? kept : { ...kept, retention_notice: next };
      });
      return isChanged;
    } catch (error) {
      const fields = { template_id: templateId, reason: errorText(error) };
      log.info("a retention notice could not be written yet", fields);
      return undefined;
    }
  }
}

/** Reports whether the announcement still stands in the record, as read from a quorum. */
export const isAnnounced = (
  { retention_notice: notice }: TemplateRecord,
  basis: string,
  clock: Pick<Clock, "now">,
): boolean => isStanding(notice, basis, clock.now());
