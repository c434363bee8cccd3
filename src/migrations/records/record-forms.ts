/** Converts replicated records from the form of any release to the present one, and to 0.5.0's. */
import type { EntryKind, JobRecord, RecordKind, RecordValues } from "../../domain/index.ts";
import { toPreviousBuild, upgradeBuild } from "./builds.ts";
import { withoutInheritedOperations } from "./networks.ts";
import {
  upgradeJobPurpose,
  upgradeTemplatePurpose,
  withJobLabels,
  withTemplateLabels,
} from "./purposes.ts";
import { toPreviousSecret, upgradeSecret } from "./secrets.ts";

interface Forms<T> {
  upgrade(stored: T): T;
  /** Absent if 0.5.0 reads the present form. */
  toPrevious?(present: T): T;
}

function changeBuild(job: JobRecord, change: typeof upgradeBuild): JobRecord {
  if (job.build === undefined) return job;
  const build = change(job.build);
  return build === job.build ? job : { ...job, build };
}

const FORMS: { readonly [K in RecordKind]?: Forms<RecordValues[K]> } = {
  template: { upgrade: upgradeTemplatePurpose, toPrevious: withTemplateLabels },
  job: {
    upgrade: (job) => changeBuild(upgradeJobPurpose(job), upgradeBuild),
    toPrevious: (job) => changeBuild(withJobLabels(job), toPreviousBuild),
  },
  secret: { upgrade: upgradeSecret, toPrevious: toPreviousSecret },
  network: { upgrade: withoutInheritedOperations },
};

/** False for all kinds of facts. */
export const hasOlderForms = (kind: EntryKind): boolean => Object.hasOwn(FORMS, kind);

/** Returns the same object if the value has the present form. Never throws. */
export const upgradeRecord = <K extends RecordKind>(kind: K, value: RecordValues[K]) =>
  FORMS[kind]?.upgrade(value) ?? value;

/** Returns the form that 0.5.0 reads, from its peers and from backups. */
export const toPreviousRecord = <K extends RecordKind>(kind: K, value: RecordValues[K]) =>
  FORMS[kind]?.toPrevious?.(value) ?? value;
