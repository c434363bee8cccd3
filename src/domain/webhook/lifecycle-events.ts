/** Events of sandboxes in the form that E2B's event routes and webhooks have. */
import { z } from "zod";

type EventData = Readonly<Record<string, unknown>>;

/** The cluster's own events that each of E2B's stands for. */
const OWN_TYPES = {
  "sandbox.lifecycle.created": ["sandbox.started"],
  "sandbox.lifecycle.updated": ["sandbox.updated"],
  "sandbox.lifecycle.paused": ["sandbox.paused"],
  "sandbox.lifecycle.resumed": ["sandbox.resumed"],
  "sandbox.lifecycle.checkpointed": ["snapshot.ready"],
  "sandbox.lifecycle.killed": ["sandbox.stopped", "sandbox.deleted"],
} as const;
type LifecycleType = keyof typeof OWN_TYPES;

const LIFECYCLE_TYPES = Object.keys(OWN_TYPES) as [LifecycleType, ...LifecycleType[]];
export const lifecycleTypeSchema = z.enum(LIFECYCLE_TYPES);

export const toOwnEventTypes = (types: readonly LifecycleType[]): string[] =>
  [...new Set(types)].flatMap((type) => OWN_TYPES[type]);

/**
 * Undefined for an event that E2B does not have. A stopped sandbox is gone for E2B's clients, so
 * its deletion is no event.
 * @param before the subject's state before the event
 */
export function toLifecycleType(type: string, before?: EventData): LifecycleType | undefined {
  if (type === "sandbox.deleted" && before?.["status"] === "STOPPED") return undefined;
  return LIFECYCLE_TYPES.find((lifecycleType) =>
    (OWN_TYPES[lifecycleType] as readonly string[]).includes(type),
  );
}

/** The settings of a webhook that was registered through E2B's API. */
export const e2bWebhookSchema = z.object({
  name: z.string().min(1).max(256),
  enabled: z.boolean(),
  events: z.array(lifecycleTypeSchema).min(1).max(64),
  signatureSecret: z.string().min(1).max(1_024),
});
export type E2bWebhookSettings = z.infer<typeof e2bWebhookSchema>;

export interface OwnEvent {
  readonly id: string;
  readonly type: string;
  readonly timestamp: string;
  readonly data: EventData;
}

const dataSchema = z.looseObject({
  sandbox_id: z.string().optional(),
  origin_sandbox_id: z.string().optional(),
  snapshot_id: z.string().optional(),
  template_id: z.string().optional(),
  parent_id: z.string().optional(),
  project: z.string().optional(),
  labels: z.record(z.string(), z.string()).optional(),
  end_at: z.string().optional(),
  end: z.looseObject({ reason: z.string() }).optional(),
});

const KILL_REASONS: Readonly<Record<string, string>> = { killed: "request", timed_out: "timeout" };

/** The body that a webhook receives. Builds and executions have no ids of their own here. */
export function toLifecycleEvent({ id, type, timestamp, data }: OwnEvent) {
  const about = dataSchema.safeParse(data).data ?? {};
  const reason = about.end?.reason;
  return {
    version: "v2",
    id,
    type: toLifecycleType(type) ?? type,
    timestamp,
    event_data: {
      sandbox_metadata: about.labels ?? {},
      ...(type === "sandbox.updated" ? { set_timeout: about.end_at } : {}),
      ...(type === "snapshot.ready" ? { snapshot_id: about.snapshot_id } : {}),
      ...(reason === undefined ? {} : { kill_reason: KILL_REASONS[reason] ?? reason }),
    },
    sandbox_id: about.sandbox_id ?? about.origin_sandbox_id ?? "",
    sandbox_execution_id: "",
    sandbox_template_id: about.template_id ?? about.parent_id ?? "",
    sandbox_build_id: "",
    sandbox_team_id: about.project ?? "default",
  };
}
