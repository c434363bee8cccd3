/** Jobs as a project sees them: only its own, not those of shared templates. */
import { maySee, type JobInfo, type JobService } from "../../../domain/index.ts";
import { findVisible, type ProjectScope } from "./project-scope.ts";

export function projectJobs(scope: ProjectScope): Partial<JobService> {
  const { project } = scope;
  const { jobs } = scope.services;
  const get = (id: string): JobInfo =>
    findVisible(
      "job_not_found",
      id,
      () => jobs.get(id),
      (job) => maySee(scope, job),
    );
  return {
    get,
    list({ template_id: named, ...filter } = {}) {
      if (named === undefined) return jobs.list({ ...filter, project });
      // Jobs may outlive their template.
      const template_id = scope.findTemplate(named)?.template_id ?? named;
      return jobs.list({ ...filter, template_id, project });
    },
    log: async (id, options) => jobs.log(get(id).job_id, options),
    cancel: async (id, context) => jobs.cancel(get(id).job_id, context),
  };
}
