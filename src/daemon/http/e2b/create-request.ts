/** Translates E2B's request for a sandbox. */
import { z } from "zod";
import {
  ALL_TRAFFIC,
  type NetworkConfig,
  type NetworkRules,
  type RunSandboxRequest,
  assertNetworkChange,
  environmentSchema,
  portFields,
  sandboxTimeoutS,
  volumeMountsSchema,
  renameFields,
  longLabelsSchema,
} from "../../../domain/index.ts";
import { notOffered, rejectUnknownFields } from "./body.ts";
import { egressFieldsSchema, listOpenedHosts, toEgressRules } from "./egress.ts";
import { sizeSchema, toSizeFields } from "./sizes.ts";

/** Timeout of a sandbox whose client sets none. */
export const DEFAULT_TIMEOUT_S = 300;
/** Default timeout of the unversioned route. */
export const UNVERSIONED_TIMEOUT_S = 15;
/** As at E2B. With a short timeout, the next pause would cut the request that has resumed it. */
const MIN_AUTO_RESUME_TIMEOUT_S = 300;

const rules = z.array(z.string());
const networkSchema = z.looseObject({
  ...egressFieldsSchema.shape,
  allowOut: rules.nullish(),
  denyOut: rules.nullish(),
  allowPublicTraffic: z.boolean().nullish(),
  exposeLocalhostPorts: z.boolean().nullish(),
  maskRequestHost: z.literal("").or(portFields.request_host).nullish(),
  httpsPorts: portFields.https_ports.nullish(),
});

export const pausedRetentionSchema = sandboxTimeoutS.min(1).optional();

export const createSchema = z.object({
  ...sizeSchema.shape,
  templateID: z.string().min(1).max(256),
  timeout: sandboxTimeoutS.optional(),
  metadata: longLabelsSchema.optional(),
  envVars: environmentSchema.optional(),
  /** The name that clients of CubeSandbox may use for `envVars`. */
  envs: environmentSchema.optional(),
  autoPause: z.boolean().optional(),
  autoPauseMemory: z.boolean().optional(),
  pausedRetentionSeconds: pausedRetentionSchema,
  autoResume: z.looseObject({ enabled: z.boolean() }).optional(),
  allow_internet_access: z.boolean().optional(),
  network: networkSchema.optional(),
  volumeMounts: volumeMountsSchema.optional(),
  /** Every sandbox has an access token, whether its client asks for one or not. */
  secure: z.boolean().optional(),
});
export type CreateBody = z.infer<typeof createSchema>;

/**
 * @param parent path of the rules in the request, with a slash at its end
 * @param present the rules that the request meets, if they are known
 * @throws AppError invalid_request with E2B's names of the fields
 */
export function toNetworkConfig(
  { allowOut, denyOut }: { allowOut?: string[] | null; denyOut?: string[] | null },
  allowInternet: boolean | undefined,
  parent = "",
  present?: NetworkRules,
): NetworkConfig | undefined {
  const network = {
    // Older SDKs always send true, which is E2B's default, and so asks for nothing.
    ...(allowInternet === false ? { allow_internet_access: false } : {}),
    ...(allowOut?.length ? { allow_out: allowOut } : {}),
    ...(denyOut?.length ? { deny_out: denyOut } : {}),
  };
  if (Object.keys(network).length === 0) return undefined;
  try {
    assertNetworkChange(network, "", present);
  } catch (error) {
    throw renameFields(error, { allow_out: `${parent}allowOut`, deny_out: `${parent}denyOut` });
  }
  return network;
}

/** @throws AppError invalid_request naming an unsupported field */
export function toRunRequest(body: CreateBody, templateId: string): RunSandboxRequest {
  const { network = {}, autoPause = false } = body;
  const isDiskOnly = autoPause && body.autoPauseMemory === false;
  if (isDiskOnly && body.autoResume?.enabled === true) {
    throw notOffered("autoResume", "needs autoPauseMemory: a request does not wait for a boot");
  }
  if (body.envVars !== undefined && body.envs !== undefined) {
    throw notOffered("envs", "is another name of envVars: give one of them");
  }
  rejectUnknownFields(body.autoResume ?? {}, ["enabled"], "autoResume/");
  rejectUnknownFields(network, Object.keys(networkSchema.shape), "network/");
  const isClosed =
    body.allow_internet_access === false || network.denyOut?.includes(ALL_TRAFFIC) === true;
  const opened = isClosed ? listOpenedHosts(network) : [];
  const allowOut =
    opened.length === 0 ? network.allowOut : [...(network.allowOut ?? []), ...opened];
  const egress = toEgressRules(network);
  const config = toNetworkConfig({ ...network, allowOut }, body.allow_internet_access, "network/");
  const env = body.envVars ?? body.envs;
  const timeoutS = Math.max(1, body.timeout ?? DEFAULT_TIMEOUT_S);
  const resumes = body.autoResume?.enabled === true;
  return {
    template_id: templateId,
    ...toSizeFields(body),
    timeout_s: timeoutS,
    ...(body.pausedRetentionSeconds && { delete_after_s: body.pausedRetentionSeconds }),
    on_timeout: autoPause ? "pause" : "stop",
    auto_resume: resumes,
    ...(resumes ? { auto_resume_timeout_s: Math.max(timeoutS, MIN_AUTO_RESUME_TIMEOUT_S) } : {}),
    ...(isDiskOnly ? { timeout_pause_mode: "filesystem" } : {}),
    public_ports: network.allowPublicTraffic !== false,
    ...(network.exposeLocalhostPorts === false ? { hide_localhost: true } : {}),
    ...(network.maskRequestHost ? { request_host: network.maskRequestHost } : {}),
    ...(network.httpsPorts?.length ? { https_ports: network.httpsPorts } : {}),
    ...(body.volumeMounts?.length ? { volumes: body.volumeMounts } : {}),
    ...(body.metadata === undefined ? {} : { labels: body.metadata }),
    ...(env === undefined ? {} : { env }),
    ...(config === undefined ? {} : { network: config }),
    ...(egress && { egress }),
  };
}
