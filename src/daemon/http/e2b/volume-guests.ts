/**
 * Finds a guest that has a volume's files, because the host never mounts a volume. While no sandbox
 * has the volume, a small sandbox of an empty image does, for as long as requests are open.
 */
import {
  type CallContext,
  type Clock,
  type GuestAccess,
  KeyedLock,
  SCRATCH,
  type SandboxInfo,
  type Services,
  volumeKey,
} from "../../../domain/index.ts";
import type { SandboxGuests } from "../../control/sandboxes/guests.ts";

const LABEL = "templatecenter.volume-files";
const JOB_POLL_MS = 100;
/** The idle timeout deletes a sandbox that a killed daemon has left. */
const HELPER = {
  node: "self",
  idle: true,
  idle_timeout_s: 30,
  delete_when: "stopped",
  durable: false,
  network: { allow_internet_access: false },
  labels: { [LABEL]: "" },
} as const;

/** A user's sandbox may have the label too, and must not be deleted for that alone. */
const isHelper = ({ labels, delete_when, idle_timeout_s }: SandboxInfo): boolean =>
  LABEL in labels && delete_when === HELPER.delete_when && idle_timeout_s === HELPER.idle_timeout_s;

interface VolumeGuestDeps {
  readonly services: Services;
  readonly guests: SandboxGuests;
  readonly clock: Clock;
}

export interface OpenVolume {
  readonly guest: GuestAccess;
  /** The volume's folder in the guest. */
  readonly root: string;
  /** Resolves when another sandbox can have the volume, unless other requests are open. */
  readonly release: () => Promise<void>;
}

/** @throws AppError as `TemplateService.build`, template_has_no_ready_replica */
async function ensureEmptyImage(
  { services: { templates }, clock }: VolumeGuestDeps,
  context: CallContext,
): Promise<string> {
  const { template_id } =
    templates
      .list({ label: `${LABEL}=true` })
      .items.find(
        ({ project, status }) =>
          project === context.caller?.project && !["FAILED", "DELETING"].includes(status),
      ) ??
    (await templates.build(
      {
        stages: [{ image: SCRATCH, steps: [] }],
        as_image: true,
        labels: { [LABEL]: "true" },
        cpu: "1000m",
        memory: "128Mi",
        writable_layer_size: "64Mi",
      },
      context,
    ));
  while (["PENDING", "CREATING"].includes(templates.get(template_id).status))
    await clock.sleep(JOB_POLL_MS, { signal: context.signal });
  return template_id;
}

export class VolumeGuests {
  readonly #lock = new KeyedLock();
  /** Open requests, by the id of their sandbox. */
  readonly #users = new Map<string, number>();

  /** @throws AppError volume_not_found, volume_in_use, and as `SandboxService.run` */
  async open(deps: VolumeGuestDeps, reference: string, context: CallContext): Promise<OpenVolume> {
    const { services, guests } = deps;
    const { name, project } = await services.volumes.get(reference);
    const key = volumeKey({ name, project });
    const findMount = (one: SandboxInfo) =>
      one.project === project ? one.volumes?.find((mount) => mount.name === name) : undefined;
    const startHelper = async () => {
      const owner = { ...context, caller: context.caller && { ...context.caller, project } };
      const template_id = await this.#lock.run(`image of ${project}`, () =>
        ensureEmptyImage(deps, owner),
      );
      return services.sandboxes.run(
        { ...HELPER, template_id, volumes: [{ name, path: "/volume" }] },
        owner,
      );
    };
    const sandbox = await this.#lock.run(key, async () => {
      const found =
        services.sandboxes.listLocal().find((one) => one.status === "RUNNING" && findMount(one)) ??
        (await startHelper());
      this.#users.set(found.sandbox_id, (this.#users.get(found.sandbox_id) ?? 0) + 1);
      return found;
    });
    const { sandbox_id: id } = sandbox;
    let endUse: (() => void) | undefined;
    let released: Promise<void> | undefined;
    const release = () =>
      (released ??= this.#lock.run(key, async () => {
        endUse?.();
        const left = (this.#users.get(id) ?? 1) - 1;
        if (left > 0) return void this.#users.set(id, left);
        this.#users.delete(id);
        if (isHelper(sandbox)) await services.sandboxes.delete(id, context);
      }));
    try {
      guests.noteUse(id, { closed: false, once: (_event, listener) => (endUse = listener) });
      return { guest: await guests.access(id), root: findMount(sandbox)?.path ?? "", release };
    } catch (error) {
      await release();
      throw error;
    }
  }
}
