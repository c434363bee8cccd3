/** The indexes that several modules read. An index with one reader is defined beside that reader. */
import type { AccessToken } from "../access/access-token.ts";
import { qualifiedName, type Owned } from "../access/ownership.ts";
import { isActiveJob } from "../records/job.ts";
import { namedArtifacts } from "../maintenance/gc.ts";
import { defineIndex, selectIf } from "./indexes.ts";

/** The operator's objects have a key that no project's name equals. */
export const toProjectKey = ({ project = "" }: Owned): string => project;

const byProject = (owned: Owned): string[] => [toProjectKey(owned)];

export const NETWORKS_BY_PROJECT = defineIndex("network", byProject);
export const SECRETS_BY_PROJECT = defineIndex("secret", byProject);
export const WEBHOOKS_BY_PROJECT = defineIndex("webhook", byProject);

export const NETWORKS_BY_MEMBER = defineIndex("network", ({ members }) =>
  members.map(({ sandbox_id }) => sandbox_id),
);

/** Leaves out the records that only keep the names of deleted projects. */
export const PROJECTS = defineIndex("project", ({ project }) => selectIf(project !== undefined));

/** The key of all tokens that are not revoked. No project can have this name. */
export const ALL_TOKENS = "*";

/** A token without an expiry comes after all times. */
export const getTokenExpiry = ({ expires_at = "never" }: AccessToken): string => expires_at;

/** Tokens that are not revoked, by project. The active ones are those after the present time. */
export const TOKENS_BY_EXPIRY = defineIndex(
  "token",
  (token) => (token.revoked_at === undefined ? [ALL_TOKENS, toProjectKey(token)] : []),
  { getPosition: getTokenExpiry },
);

export const ACTIVE_JOBS = defineIndex("job", (job) => selectIf(isActiveJob(job)));
export const JOBS_BY_TEMPLATE = defineIndex("job", ({ template_id }) => [template_id]);
export const JOBS_BY_REQUEST = defineIndex("job", ({ request_id }) => [request_id]);

/** Templates and snapshots by the qualified name that they were given. */
export const TEMPLATES_BY_NAME = defineIndex("template", ({ project, display_name }) =>
  display_name ? [qualifiedName(project, display_name)] : [],
);

/** Templates and snapshots by their own artifact, also after its release, and by all that they use. */
export const TEMPLATES_BY_ARTIFACT = defineIndex("template", (template) =>
  template.artifact_id
    ? [template.artifact_id, ...namedArtifacts(template)]
    : namedArtifacts(template),
);

/** Tags by each template that they point to, or have pointed to. */
export const TAGS_BY_TEMPLATE = defineIndex("tag", ({ template_id, history }) => [
  template_id,
  ...history.map((step) => step.template_id),
]);

export const ARTIFACTS_BY_DIGEST = defineIndex("artifact", ({ digest }) => [digest]);
export const ARTIFACTS_BY_BUILD_KEY = defineIndex("artifact", ({ build_key }) =>
  build_key === undefined ? [] : [build_key],
);
