/** Creates, changes and deletes the records of secrets. */
import {
  maySee,
  defineIndex,
  SECRETS_BY_PROJECT,
  AppError,
  type Encrypted,
  type SecretInfo,
  type SecretRecord,
  type SecretService,
  type UpdateSecretRequest,
  assertNoProblems,
  countBytes,
  projectNameSchema,
  secretNameSchema,
  secretRuleProblems,
  secretSchema,
  splitName,
  timestampNow,
  putRulesFirst,
  toSecretKey,
  withoutFields,
  withoutUndefined,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { SecretKeys } from "./secret-keys.ts";
import type { SecretUserFinder } from "./secret-users.ts";
import type { WithinLimit } from "../limits/reservations.ts";

const MAX_RULES_BYTES = 16_384;

export interface SecretDeps extends NodeDeps<"clock" | "random" | "records"> {
  readonly secretKeys: Pick<SecretKeys, "encrypt" | "decrypt" | "isLost">;
}

const SECRETS_BY_ID = defineIndex("secret", ({ secret_id }) => [secret_id]);

const describeSecret = (record: SecretRecord): SecretInfo => secretSchema.parse(record);

function toSecretRecord(info: SecretInfo, encrypted: Encrypted): SecretRecord {
  const { rules = [], ...rest } = info;
  return rules.length === 0 ? { ...rest, encrypted } : { ...info, encrypted };
}

/** With the hosts and the rules, so that an edited backup does not send the value elsewhere. */
function toSecretPurpose({ project, secret_id, hosts, rules = [] }: SecretInfo): unknown[] {
  const scopes = rules.map((rule) => [
    rule.action,
    rule.methods,
    rule.scheme,
    rule.host,
    rule.path,
  ]);
  return ["secret", project, secret_id, hosts, ...scopes];
}

const notFound = (name: string) =>
  new AppError("secret_not_found", `secret ${name} not found`, {
    meta: { hint: "`templatecenter secret list` shows the secrets" },
  });

/** A node without a quorum uses its own catalog. @throws AppError secret_not_found */
export async function readSecret(
  { records }: NodeDeps<"records">,
  project: string | undefined,
  name: string,
): Promise<SecretRecord> {
  if (
    !secretNameSchema.safeParse(name).success ||
    !projectNameSchema.optional().safeParse(project).success
  )
    throw notFound(name);
  const byId = records
    .index(SECRETS_BY_ID)
    .list(name)
    .find((secret) => maySee({ project }, secret));
  const key = toSecretKey(byId?.project ?? project, byId?.name ?? name);
  const secret = await records.read("secret", key).catch(() => records.get("secret", key));
  if (secret === undefined) throw notFound(name);
  return secret;
}

/** @throws AppError secret_key_missing, invalid_request */
export const decryptSecret = ({ secretKeys }: SecretDeps, record: SecretRecord): Promise<string> =>
  secretKeys.decrypt(record.encrypted, toSecretPurpose(record));

function assertRules({ rules = [], hosts }: SecretInfo): void {
  assertNoProblems(secretRuleProblems(rules, hosts));
  if (countBytes([JSON.stringify(rules)]) > MAX_RULES_BYTES)
    assertNoProblems([{ pointer: "/rules", detail: `must have at most ${MAX_RULES_BYTES} bytes` }]);
}

/** The value is encrypted for the hosts and the rules, so a concurrent change means a new attempt. */
async function updateSecret(
  deps: SecretDeps,
  before: SecretRecord,
  request: UpdateSecretRequest,
): Promise<SecretInfo> {
  const { records, clock, secretKeys } = deps;
  const { value = await decryptSecret(deps, before), replace_rules, ...fields } = request;
  const known = describeSecret(before);
  if (replace_rules === true) fields.rules ??= [];
  else if (fields.rules?.length)
    fields.rules = putRulesFirst(known.rules ?? [], fields.rules, "/rules");
  const info = {
    ...known,
    ...withoutUndefined(fields),
    version: known.version + 1,
    updated_at: timestampNow(clock),
  };
  if ((fields.rules ?? fields.hosts) !== undefined) assertRules(info);
  const encrypted = await secretKeys.encrypt(value, toSecretPurpose(info));
  const stored = await records.update(
    "secret",
    toSecretKey(before.project, before.name),
    (current) =>
      current?.encrypted.data === before.encrypted.data
        ? { ...withoutFields(current, "rules"), ...toSecretRecord(info, encrypted) }
        : undefined,
  );
  if (stored?.secret_id !== before.secret_id) throw notFound(before.name);
  return stored.encrypted.data === encrypted.data
    ? describeSecret(stored)
    : updateSecret(deps, stored, request);
}

export function createSecretService(
  deps: SecretDeps & {
    readonly secretUsers: Pick<SecretUserFinder, "list">;
    readonly withinLimit: WithinLimit;
  },
): SecretService {
  const { records, clock, random, secretKeys } = deps;
  const read = (reference: string) => {
    const { project, name } = splitName(reference);
    return readSecret(deps, project, name);
  };
  return {
    list: (project) =>
      (project === undefined
        ? [...records.list("secret")]
        : records.index(SECRETS_BY_PROJECT).list(project)
      ).map(describeSecret),
    get: (reference) => read(reference).then(describeSecret),
    listUsers: async (reference) => deps.secretUsers.list(await read(reference)),
    async create({ name, value, hosts, rules, labels = {} }, { caller }) {
      const project = caller?.project;
      const now = timestampNow(clock);
      const info = withoutUndefined({
        secret_id: `sec_${Buffer.from(random.bytes(12)).toString("hex")}`,
        name,
        project,
        hosts,
        rules,
        labels,
        version: 1,
        created_at: now,
        updated_at: now,
      });
      assertRules(info);
      const encrypted = await secretKeys.encrypt(value, toSecretPurpose(info));
      const key = toSecretKey(project, name);
      const stored = await deps.withinLimit({ kind: "secret", project }, key, () =>
        records.update("secret", key, (current) =>
          current === undefined ? toSecretRecord(info, encrypted) : undefined,
        ),
      );
      if (stored?.secret_id === info.secret_id) return describeSecret(stored);
      throw new AppError("secret_already_exists", `secret ${name} already exists`, {
        meta: { hint: "`templatecenter secret update` sets a new value" },
      });
    },
    async update(reference, request) {
      const before = await read(reference);
      const { value, hosts, rules, replace_rules, labels } = request;
      const changesOthers = (rules ?? labels) !== undefined || replace_rules === true;
      if (value === undefined && (hosts !== undefined || !changesOthers)) {
        const detail = "is required, unless only the rules or the labels change";
        assertNoProblems([{ pointer: "/value", detail }]);
      }
      return updateSecret(deps, before, request);
    },
    async delete(reference) {
      const { project, name } = await read(reference);
      await records.update("secret", toSecretKey(project, name), (current) => current && null);
    },
  };
}
