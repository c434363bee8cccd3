/**
 * Reads the bucket's key and credentials. They come from files or the environment only: no metadata
 * service is ever asked.
 */
import { AppError } from "../../domain/index.ts";
import { readTextFile } from "../../system/text-file.ts";

type Environment = Readonly<Record<string, string | undefined>>;

export interface BucketCredentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
}

/** @returns 32 bytes in hex @throws AppError config_invalid */
export async function readBucketKey(path: string): Promise<string> {
  const text = (await readTextFile(path, "bucket_key_file", "config_invalid")).trim();
  if (/^[0-9a-f]{64}$/i.test(text)) return text.toLowerCase();
  throw new AppError(
    "config_invalid",
    `bucket_key_file ${path} must have 64 hexadecimal digits, as from \`openssl rand -hex 32\``,
  );
}

/** Accepts a file of variables, and AWS's credentials file if it has one profile. */
async function readVariables(path: string): Promise<Environment> {
  const text = await readTextFile(path, "bucket_credentials_file", "config_invalid");
  const variables: Record<string, string> = {};
  const lines = text.matchAll(/^[ \t]*(?:export +)?(aws_\w+)[ \t]*=[ \t]*["']?([^\s"']*)/gim);
  for (const [, name = "", value = ""] of lines) {
    if (name.toUpperCase() in variables) {
      const what = `bucket_credentials_file ${path} sets ${name} twice: keep one profile`;
      throw new AppError("config_invalid", what);
    }
    variables[name.toUpperCase()] = value;
  }
  return variables;
}

/** @param path blank: from the environment @throws AppError config_invalid */
export async function readBucketCredentials(
  path: string,
  environment: Environment,
): Promise<BucketCredentials> {
  const variables = path === "" ? environment : await readVariables(path);
  const {
    AWS_ACCESS_KEY_ID: accessKeyId = "",
    AWS_SECRET_ACCESS_KEY: secretAccessKey = "",
    AWS_SESSION_TOKEN: token = "",
  } = variables;
  const source =
    path === ""
      ? "bucket_credentials_file is blank, and the environment"
      : `bucket_credentials_file ${path}`;
  if (accessKeyId === "" || secretAccessKey === "") {
    const what = `${source} lacks AWS_ACCESS_KEY_ID or AWS_SECRET_ACCESS_KEY`;
    throw new AppError("config_invalid", what);
  }
  if (token !== "") {
    const what = `${source} has AWS_SESSION_TOKEN: temporary credentials are not supported`;
    throw new AppError("config_invalid", what);
  }
  return { accessKeyId, secretAccessKey };
}
