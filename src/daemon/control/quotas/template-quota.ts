/** Checks the disk quota wherever a project gets a template or a snapshot. */
import { findRefusal, sumAmounts } from "../../../domain/index.ts";
import type { Claim, Demand } from "./claims.ts";
import { templateHolding } from "./holdings.ts";
import type { Quotas } from "./quotas.ts";
import type { TemplateSizes } from "./template-sizes.ts";

/** A template or snapshot that is about to get its record. */
export interface NewTemplate {
  readonly project: string | undefined;
  readonly templateId: string;
  /** Bytes besides the guest's memory: 0 while they are not known yet. */
  readonly dataBytes: number;
  readonly memoryMib: number;
}

/** All methods throw AppError quota_exceeded. */
export interface TemplateQuota {
  /** Refuses a request that cannot succeed, before any work is spent on it. Reserves nothing. */
  assertFits(template: NewTemplate): Promise<void>;
  claim(template: NewTemplate): Promise<Claim>;
  /** Runs the work that writes the record. */
  within<T>(template: NewTemplate, work: () => Promise<T>): Promise<T>;
}

export function createTemplateQuota(quotas: Quotas, sizes: TemplateSizes): TemplateQuota {
  const toDemand = ({ templateId, dataBytes, memoryMib }: NewTemplate): Demand => ({
    holdings: [templateHolding(templateId, dataBytes + sizes.memoryBytes(memoryMib))],
  });
  const claim = (template: NewTemplate) => quotas.claim(template.project, toDemand(template));
  return {
    claim,
    within: (template, work) => quotas.within(template.project, toDemand(template), work),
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
      (await claim(template)).cancel();
    },
  };
}
