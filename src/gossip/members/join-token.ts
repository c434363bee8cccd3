/**
 * Encodes join tokens as `tcj1.`, base64url of JSON, `.`, and eight hex digits of a checksum. The
 * checksum detects tokens that were truncated when copied.
 */
import { z } from "zod";
import { AppError, clusterConfigSchema } from "../../domain/index.ts";

const PREFIX = "tcj1.";

/** Hex SHA-256 of UTF-8 text. */
export type Sha256Hex = (text: string) => string;

const contentSchema = z.looseObject({
  cluster_id: z.string().min(1).max(256),
  /** The network's pre-shared key: 32 bytes in base64url. */
  psk: z.string().regex(/^[A-Za-z0-9_-]{43}$/),
  token_id: z.string().min(1).max(256),
  secret: z.string().min(16).max(256),
  /** Multiaddrs that end in /p2p/<peer id>. */
  addresses: z
    .array(
      z
        .string()
        .max(1_024)
        .regex(/\/p2p\/[A-Za-z0-9]+$/),
    )
    .min(1)
    .max(32),
  expires_at: z.iso.datetime(),
  took_over: clusterConfigSchema.shape.took_over,
});
export type JoinToken = z.infer<typeof contentSchema>;

const invalid = (message: string, cause?: unknown) =>
  new AppError("join_token_invalid", message, cause === undefined ? {} : { cause });

export function encodeJoinToken(token: JoinToken, sha256Hex: Sha256Hex): string {
  const body = Buffer.from(JSON.stringify(contentSchema.parse(token))).toString("base64url");
  return `${PREFIX}${body}.${sha256Hex(body).slice(0, 8)}`;
}

/** Characters around and within a token that mails, chats, terminals and pages add. */
const ADDED = /[\s\u00ad\u200b-\u200f\u2060\ufeff"'`“”‘’]+/g;
/** Marks of quoted lines, and marks at the end of a line that continues in the next one. */
const QUOTED = /^[ \t]*(?:>[ \t]?)+/gm;
const CONTINUED = /[=\\]\r?\n/g;

/** Removes what was added to a token on its way, and the words before it. */
function bareToken(text: string): string {
  const whole = text.replaceAll(QUOTED, "").replaceAll(CONTINUED, "").replaceAll(ADDED, "");
  const at = whole.search(/tcj\d+\./i);
  return at < 0 ? "" : whole.slice(at);
}

/**
 * Decodes a token, also one that was wrapped, quoted or pasted with its command.
 * @throws AppError join_token_invalid with the reason: truncated, not a token, changed, or of a
 * newer version
 */
export function decodeJoinToken(text: string, sha256Hex: Sha256Hex): JoinToken {
  const token = bareToken(text);
  const version = /^tcj(\d+)\./i.exec(token)?.[1];
  if (version === undefined)
    throw invalid("this is not a join token: join tokens start with tcj1.");
  if (version !== "1") {
    throw invalid(`the join token has a newer format (${version}): update this node first`);
  }
  const [, body = "", checksum = ""] =
    /^([A-Za-z0-9_-]*)(?:\.([0-9a-f]{0,8}))?/i.exec(token.slice(PREFIX.length)) ?? [];
  if (checksum !== sha256Hex(body).slice(0, 8)) throw damaged(token, body, checksum);
  try {
    return contentSchema.parse(JSON.parse(Buffer.from(body, "base64url").toString()));
  } catch (error) {
    throw invalid("the join token's content is not valid", error);
  }
}

/** The text of every object in JSON begins so in base64url. */
const BEGIN = "eyJ";

function damaged(token: string, body: string, checksum: string): AppError {
  const isOtherCase = !body.startsWith(BEGIN) && body.toLowerCase().startsWith("eyj");
  if (isOtherCase || !token.startsWith("tcj")) {
    return invalid("the join token's upper and lower case was changed: copy it as it was printed");
  }
  if (checksum.length < 8) {
    return invalid(`the join token is incomplete, cut after ${token.length} characters: copy all`);
  }
  return invalid("the join token is incomplete or mistyped: copy all of it");
}
