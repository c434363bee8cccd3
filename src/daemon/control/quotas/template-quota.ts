/** Checks the disk quota wherever a project gets a template or a snapshot. */
import {
  findRefusal,
  isAppError,
  parseMemoryMib,
  portableTemplateSchema,
  sumAmounts,
  toGuestSpec,
  MIN_GUEST_MEMORY_MIB,
  toGuestSize,
  type GuestSize,
  type JobRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Demand } from "./claims.ts";
import { templateHolding } from "./holdings.ts";
import type { Quotas } from "./quotas.ts";
import type { TemplateSizes } from "./template-sizes.ts";

/** A template or snapshot that is about to get its record. */
export interface NewTemplate {
  readonly project: string | undefined;
  readonly templateId: string;
  /** Bytes besides the guest's memory: 0 while they are not known yet. */
  readonly dataBytes: number;
  /** The root filesystem whose files are among these bytes. Its parts count once in a project. */
  readonly artifactId?: string | undefined;
  readonly memoryMib: number;
  /** It starts from the nodes' base snapshot, so its memory takes no disk space. */
  readonly usesBase?: boolean;
}

export interface TemplateQuota {
  /** Returns the default size of a guest, lowered to the project's limits. */
  defaultSize(project: string | undefined): GuestSize;
  /**
   * Refuses a request that cannot succeed, before any work is spent on it. Reserves nothing.
   * @throws AppError quota_exceeded
   */
  assertFits(template: NewTemplate): Promise<void>;
  /** Runs the work that writes the record. @throws AppError quota_exceeded */
  within<T>(template: NewTemplate, work: () => Promise<T>): Promise<T>;
}

/**
 * Describes the template that a job is going to make from an image, steps or a prepared request.
 */
export function toNewTemplate(
  job: Pick<JobRecord, "project" | "template_id" | "request" | "definition">,
  dataBytes = 0,
): NewTemplate {
  const prepared = portableTemplateSchema.safeParse(job.definition).data?.request;
  const requested = parseMemoryMib(job.request?.container_overrides?.resources?.mem ?? "");
  const memoryMib = requested ?? toGuestSpec(prepared ?? {}).memoryMib;
  const { on_demand, container_overrides: overrides } = job.request ?? {};
  const usesBase = on_demand === true && overrides?.probe === undefined;
  return { project: job.project, templateId: job.template_id, dataBytes, memoryMib, usesBase };
}

/** Time for a simultaneous template with the same base to get its record. */
const SHARING_MS = 500;

export function createTemplateQuota(
  quotas: Quotas,
  sizes: TemplateSizes,
  { clock, catchUp }: NodeDeps<"clock" | "catchUp">,
): TemplateQuota {
  const countBytes = (template: NewTemplate): number => {
    const { project, dataBytes, artifactId, memoryMib, usesBase = false } = template;
    const isKnown = project !== undefined && artifactId !== undefined;
    const { added = 0, whole = 0 } =
      (isKnown ? sizes.countRootfs(project, artifactId) : undefined) ?? {};
    return Math.max(0, dataBytes - whole) + added + sizes.memoryBytes(usesBase ? 0 : memoryMib);
  };
  const toDemand = (template: NewTemplate, bytes = countBytes(template)): Demand => ({
    holdings: [templateHolding(template.templateId, bytes)],
  });

  /** Simultaneous claims each include a common base, until the first of them has its record. */
  async function within<T>(template: NewTemplate, work: () => Promise<T>): Promise<T> {
    for (;;) {
      const bytes = countBytes(template);
      const attempt = { isGranted: false };
      try {
        return await quotas.within(template.project, toDemand(template, bytes), () => {
          attempt.isGranted = true;
          return work();
        });
      } catch (error) {
        const mayShare = template.artifactId !== undefined && !attempt.isGranted;
        if (!mayShare || !isAppError(error, "quota_exceeded")) throw error;
        await clock.sleep(SHARING_MS);
        await catchUp();
        if (countBytes(template) >= bytes) throw error;
      }
    }
  }

  return {
    defaultSize(project) {
      const { max_cpus, max_memory_mib } = quotas.limits(project);
      const { cpus, memoryMib } = toGuestSize(toGuestSpec({}));
      return {
        cpus: Math.max(1, Math.min(cpus, max_cpus ?? cpus)),
        memoryMib: Math.max(MIN_GUEST_MEMORY_MIB, Math.min(memoryMib, max_memory_mib ?? memoryMib)),
      };
    },
    within,
    async assertFits(template) {
      const { project = "", memoryMib: memory_mib } = template;
      // Its guest boots on every node, and no sandbox of it could ever start.
      const quota = quotas.limits(template.project);
      const refusal = findRefusal({
        project,
        quota,
        used: sumAmounts([]),
        requested: { memory_mib },
      });
      if (refusal !== undefined) throw refusal;
      (await quotas.claim(template.project, toDemand(template))).cancel();
    },
  };
}
