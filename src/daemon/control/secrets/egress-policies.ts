/**
 * Turns requested secrets and HTTP rules into their stored form, and that into the proxy's policy.
 */
import {
  AppError,
  type AuthorityRecord,
  type Caller,
  type CheckedRequest,
  type EgressChange,
  type EgressProxy,
  type EgressRules,
  type HttpRule,
  type ProxyPolicy,
  type RequestCheck,
  type SandboxRequest,
  type SecretRecord,
  type SecretUse,
  type StartEgress,
  type StoredEgress,
  applyEgressChange,
  hasInnerWildcard,
  hideEgressValues,
  listHttpPorts,
  listSecretReferences,
  putRulesFirst,
  storedEgressSchema,
  toAuthorityId,
  toSecretKey,
  toSecretVariable,
  withoutFields,
  withoutUndefined,
} from "../../../domain/index.ts";
import { type SecretDeps, decryptSecret, readSecret } from "./secret-service.ts";

const MAX_RULES_BYTES = 65_536;

type EncryptedRules = EgressRules & Pick<ProxyPolicy, "isNarrowed">;
type Owner = Pick<Caller, "project"> & { readonly role?: Caller["role"] };

interface UpdateOptions {
  /** Pointer to the update in its request. */
  readonly parent?: string;
  /** Selects present rules that are removed first. */
  readonly drops?: ((rule: HttpRule) => boolean) | undefined;
}

interface RulesChange {
  readonly update: (present: EgressRules) => EgressRules;
  readonly added: readonly HttpRule[];
  readonly isOnlyDenying: boolean;
}

export interface EgressDeps extends SecretDeps {
  /** Absent where no connections are redirected. */
  readonly proxy?: EgressProxy | undefined;
}

const needsWrite = (what: string) =>
  new AppError("forbidden", `${what} needs the role write`, { meta: { role_needed: "write" } });

function assertMayReplace(
  { rules = [], proxy, is_changeable }: StoredEgress,
  { role }: Owner,
): void {
  const isBinding = proxy !== undefined || rules.some(({ action }) => action === "deny");
  if (role === "use" && isBinding && is_changeable !== true)
    throw needsWrite("replacing these HTTP rules or this proxy");
}

/** Stored rules can be decrypted only with the purpose that they were encrypted for. */
const toRulesPurpose = (project: string | undefined, { rules = [] }: EgressRules) => [
  "rules",
  project,
  ...(rules.some(hasInnerWildcard) ? ["wildcards"] : []),
];

const isDenial = ({ add_rules = [], remove_rules = [], proxy }: EgressChange): boolean =>
  remove_rules.length === 0 &&
  proxy === undefined &&
  add_rules.every(({ action }) => action === "deny");

export class EgressPolicies {
  readonly #deps: EgressDeps;

  constructor(deps: EgressDeps) {
    this.#deps = deps;
  }

  /**
   * Gives a new sandbox the requested egress, and that of its snapshot.
   * @throws AppError as `plan`; forbidden for the snapshot of another project
   */
  async withStartEgress(
    spec: SandboxRequest,
    request: StartEgress | undefined,
    owner: Owner = {},
  ): Promise<SandboxRequest> {
    if ((spec.egress ?? request) === undefined) return spec;
    if (spec.egress !== undefined && spec.egress.project !== owner.project) {
      // The operator may start a project's snapshot, but not with the project's secrets.
      if (owner.project === undefined)
        return this.withStartEgress(withoutFields(spec, "egress"), request, owner);
      throw new AppError(
        "forbidden",
        "the snapshot has the secrets or HTTP rules of another owner",
      );
    }
    const before = spec.egress && withoutFields(spec.egress, "is_changeable");
    const egress = await this.plan(before, request ?? {}, owner, { parent: "/egress" });
    return { ...spec, egress };
  }

  /**
   * Adds the request's secrets and rules. Its proxy takes the place of an earlier proxy.
   * @throws AppError secret_not_found, secret_key_missing, forbidden, invalid_request
   */
  async plan(
    before: StoredEgress | undefined,
    { secrets: wanted = [], replace, rules = [], proxy }: StartEgress,
    owner: Owner,
    { parent = "", drops }: UpdateOptions = {},
  ): Promise<StoredEgress> {
    const { project } = owner;
    await this.refresh();
    const added = await Promise.all(wanted.map((use) => this.#planSecret(use, project, before)));
    const secrets = [
      ...new Map(
        [...(before?.secrets ?? []), ...added].map((secret) => [toSecretVariable(secret), secret]),
      ).values(),
    ];
    const update = (present: EgressRules): EgressRules => ({
      rules: putRulesFirst(
        present.rules?.filter((rule) => !drops?.(rule)) ?? [],
        rules,
        `${parent}/rules`,
      ),
      proxy: proxy ?? present.proxy,
    });
    const dropsAny = drops !== undefined && before?.rules?.some(drops) === true;
    const isOnlyDenying = !dropsAny && isDenial({ add_rules: rules, proxy });
    let stored: Partial<StoredEgress> = before ?? {};
    if (replace === true) stored = await this.#replaceRules(before, { rules, proxy }, owner);
    else if (rules.length > 0 || proxy !== undefined || dropsAny)
      stored = await this.#changeRules(before, { update, added: rules, isOnlyDenying }, owner);
    return this.#complete(stored, secrets, project, before);
  }

  /** Changes single rules or the proxy. @throws AppError as `plan` */
  async planChange(
    before: StoredEgress | undefined,
    change: EgressChange,
    owner: Owner,
  ): Promise<StoredEgress> {
    await this.refresh();
    const rulesChange = {
      update: (present: EgressRules) => applyEgressChange(present, change),
      added: change.add_rules ?? [],
      isOnlyDenying: isDenial(change),
    };
    const stored = await this.#changeRules(before, rulesChange, owner);
    return this.#complete(stored, before?.secrets ?? [], owner.project, before);
  }

  async #replaceRules(before: StoredEgress | undefined, rules: EgressRules, owner: Owner) {
    if (before !== undefined) assertMayReplace(before, owner);
    const isNarrowed = owner.role === "use";
    await this.#assertNewRules(rules.rules ?? [], owner.project, isNarrowed);
    const stored = await this.#encryptRules({ ...rules, isNarrowed }, owner.project);
    return { ...stored, is_changeable: isNarrowed };
  }

  /** To what another role has set, the role use only adds denials. */
  async #changeRules(
    before: StoredEgress | undefined,
    { update, added, isOnlyDenying }: RulesChange,
    owner: Owner,
  ) {
    const { project, role } = owner;
    const { isNarrowed = false, ...rules } = before
      ? await this.#decryptRules(before, project)
      : {};
    const changed = update(rules);
    if (before === undefined || ((rules.rules ?? []).length === 0 && rules.proxy === undefined))
      return this.#replaceRules(before, changed, owner);
    const isChangeable = role === "use" && before.is_changeable === true;
    if (role === "use" && !isChangeable && !isOnlyDenying)
      throw needsWrite("changing these HTTP rules or this proxy, except by adding a denial,");
    // What the role use has chosen stays limited, whoever adds to it.
    await this.#assertNewRules(added, project, isNarrowed);
    const stored = await this.#encryptRules({ ...changed, isNarrowed }, project);
    return { ...stored, is_changeable: isChangeable };
  }

  /** Resolves when the proxy listens, and applies the guest's present policy. */
  refresh = async (guestId?: string): Promise<void> => this.#requireProxy().refresh(guestId);

  check = async (guestId: string, request: CheckedRequest): Promise<RequestCheck> =>
    this.#requireProxy().check(guestId, request);

  /** @throws AppError secret_key_missing, invalid_request */
  async open(
    egress: StoredEgress,
    project: string | undefined,
  ): Promise<Omit<ProxyPolicy, "guestId">> {
    const { records, secretKeys } = this.#deps;
    const rules = await this.#decryptRules(egress, project);
    const names = new Set([
      ...egress.secrets.map(({ name }) => name.toLowerCase()),
      ...(rules.rules ?? []).flatMap(listSecretReferences),
    ]);
    const secrets = [...names]
      .flatMap((name) => records.get("secret", toSecretKey(project, name)) ?? [])
      .filter(({ hosts }) => hosts.length > 0 || rules.isNarrowed !== true)
      .map(async (secret) => ({
        name: secret.name,
        hosts: secret.hosts,
        rules: secret.rules,
        placeholders: egress.secrets
          .filter(({ name }) => name.toLowerCase() === secret.name.toLowerCase())
          .map(({ placeholder }) => placeholder),
        value: await decryptSecret(this.#deps, secret),
      }));
    const record = records.get("authority", toAuthorityId(project));
    return {
      ...rules,
      redirectedPorts: egress.ports,
      // A secret whose key is lost counts as deleted, so that the others keep working.
      secrets: (await Promise.allSettled(secrets)).flatMap((result) =>
        result.status === "fulfilled" ? result.value : [],
      ),
      authority: record && {
        certificate: record.certificate,
        privateKey: await secretKeys.decrypt(record.encrypted, ["authority", project]),
      },
    };
  }

  /** Lists the secrets that the headers of the rules name, in lower case. */
  async listHeaderSecrets(egress: StoredEgress): Promise<string[]> {
    const { rules = [] } = await this.#decryptRules(egress, egress.project);
    return rules.flatMap(listSecretReferences);
  }

  async #complete(
    stored: Partial<StoredEgress>,
    secrets: StoredEgress["secrets"],
    project: string | undefined,
    before: StoredEgress | undefined,
  ): Promise<StoredEgress> {
    // Also for a proxy alone, so that a record names the key, and new members fetch it.
    const { certificate } = await this.#ensureAuthority(project);
    // The port 443 is for hosts that a secret gets later.
    const hosts = secrets.flatMap(({ name }) => [
      "",
      ...(this.#deps.records.get("secret", toSecretKey(project, name))?.hosts ?? []),
    ]);
    const ports = listHttpPorts(stored.rules ?? [], hosts);
    const planned = storedEgressSchema.safeParse(
      withoutUndefined({
        ...stored,
        project,
        secrets,
        ports: stored.proxy ? [0, ...ports] : ports,
        certificate: ports.length > 0 ? certificate : before?.certificate,
      }),
    );
    if (planned.success) return planned.data;
    throw new AppError("invalid_request", "a sandbox may have 64 secrets, and hosts on 63 ports");
  }

  #requireProxy(): EgressProxy {
    if (this.#deps.proxy !== undefined) return this.#deps.proxy;
    throw new AppError(
      "driver_unsupported",
      "secrets, HTTP rules and proxies need the driver qemu",
    );
  }

  /** Fails at the start if the value cannot be decrypted, and not at the first request. */
  async #readUsable(project: string | undefined, name: string): Promise<SecretRecord> {
    const secret = await readSecret(this.#deps, project, name);
    if (secret.project !== project)
      throw new AppError("secret_not_found", `secret ${name} belongs to a project`);
    await decryptSecret(this.#deps, secret);
    return secret;
  }

  async #planSecret(use: SecretUse, project: string | undefined, before: StoredEgress | undefined) {
    const { name, hosts } = await this.#readUsable(project, use.name);
    if (hosts.length === 0)
      throw new AppError(
        "invalid_request",
        `secret ${name} has no hosts: give them with \`secret update --host\``,
      );
    // Programs in a snapshot keep their placeholder.
    const {
      placeholder = `tc_placeholder_${Buffer.from(this.#deps.random.bytes(16)).toString("hex")}`,
    } = before?.secrets.find((secret) => secret.name === name) ?? {};
    return { ...use, name, placeholder };
  }

  async #assertNewRules(
    rules: readonly HttpRule[],
    project: string | undefined,
    isNarrowed: boolean,
  ): Promise<void> {
    // The API checks this too, but such a rule would send a secret to any host, or unencrypted.
    if (
      rules.some(
        ({ headers, host, scheme }) => headers && (host === undefined || scheme === "http"),
      )
    )
      throw new AppError("invalid_request", "a rule that sets headers needs a host, and HTTPS");
    for (const name of new Set(rules.flatMap(listSecretReferences))) {
      const { hosts } = await this.#readUsable(project, name);
      if (hosts.length === 0 && isNarrowed)
        throw needsWrite(`secret ${name} has no hosts, so setting all rules of its sandbox`);
    }
  }

  async #encryptRules(rules: EncryptedRules, project: string | undefined) {
    const text = JSON.stringify(rules);
    if (Buffer.byteLength(text) > MAX_RULES_BYTES)
      throw new AppError(
        "invalid_request",
        `the HTTP rules must have at most ${MAX_RULES_BYTES} bytes`,
      );
    return {
      ...hideEgressValues(rules),
      encrypted: await this.#deps.secretKeys.encrypt(text, toRulesPurpose(project, rules)),
    };
  }

  async #decryptRules(egress: StoredEgress, project: string | undefined): Promise<EncryptedRules> {
    if (egress.encrypted === undefined) return {};
    const purpose = toRulesPurpose(project, egress);
    return JSON.parse(
      await this.#deps.secretKeys.decrypt(egress.encrypted, purpose),
    ) as EncryptedRules;
  }

  /** An authority whose key is lost, as after a restore without the key, is replaced. */
  async #ensureAuthority(project: string | undefined): Promise<AuthorityRecord> {
    const { records, secretKeys } = this.#deps;
    const known = records.get("authority", toAuthorityId(project));
    if (known !== undefined && !(await secretKeys.isLost(known.encrypted.key_id))) return known;
    const { certificate, privateKey } = await this.#requireProxy().createAuthority(project);
    const created = withoutUndefined({
      project,
      certificate,
      encrypted: await secretKeys.encrypt(privateKey, ["authority", project]),
    });
    return (
      (await records.update("authority", toAuthorityId(project), (current) =>
        current?.certificate === known?.certificate ? created : undefined,
      )) ?? created
    );
  }
}
