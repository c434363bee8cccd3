/**
 * Gives each caller its own tokens for a sandbox, so that they end with the caller's access token
 * and the audit trail can name the caller.
 */
import { createHmac } from "node:crypto";
import type { SandboxInfo, SandboxTokens, Random } from "../../../../domain/index.ts";

/** A caller that has obtained tokens of a sandbox. */
export interface TokenRecipient {
  readonly actor: string;
  readonly token_id?: string | undefined;
}

export interface HeldTokens extends SandboxTokens {
  readonly recipient: TokenRecipient;
}

/** The two secrets are the tokens of the caller that started the sandbox. */
export interface StoredTokens extends SandboxTokens {
  /** All other recipients, oldest first. The field has the name under which it is stored. */
  readonly holders?: readonly TokenRecipient[];
}

/**
 * Checking a signed URL tries each recipient's token. Above the limit, the oldest recipient is
 * dropped.
 */
const MAX_RECIPIENTS = 32;

const TOKEN_BYTES = 32;

export function createTokens(random: Random): SandboxTokens {
  const bytes = Buffer.from(random.bytes(2 * TOKEN_BYTES));
  return {
    envd: bytes.toString("base64url", 0, TOKEN_BYTES),
    traffic: bytes.toString("base64url", TOKEN_BYTES),
  };
}

const recipientKey = ({ token_id, actor }: TokenRecipient): string => token_id ?? actor;

const starter = ({ started_by = "anonymous", token_id }: SandboxInfo): TokenRecipient => ({
  actor: started_by,
  token_id,
});

export function tokensOf(
  info: SandboxInfo,
  stored: StoredTokens,
  recipient: TokenRecipient,
): HeldTokens {
  const key = recipientKey(recipient);
  const derive = (secret: string): string =>
    key === recipientKey(starter(info))
      ? secret
      : createHmac("sha256", secret).update(key).digest("base64url");
  return { envd: derive(stored.envd), traffic: derive(stored.traffic), recipient };
}

export const allTokens = (info: SandboxInfo, stored: StoredTokens): HeldTokens[] =>
  [starter(info), ...(stored.holders ?? [])].map((recipient) => tokensOf(info, stored, recipient));

/** Returns `stored` itself if the caller is a recipient already. */
export function withRecipient(
  info: SandboxInfo,
  stored: StoredTokens,
  { actor, token_id }: TokenRecipient,
): StoredTokens {
  const { holders = [] } = stored;
  const added = token_id === undefined ? { actor } : { actor, token_id };
  if (
    [starter(info), ...holders].some((recipient) => recipientKey(recipient) === recipientKey(added))
  )
    return stored;
  return { ...stored, holders: [...holders, added].slice(-MAX_RECIPIENTS) };
}
