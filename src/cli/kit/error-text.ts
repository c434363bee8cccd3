import { errorText } from "../../domain/core.ts";

/** Errors of the system as Node.js words them: `EACCES: permission denied, open '/etc/x'`. */
const SYSTEM_ERROR = /\bE[A-Z0-9]{2,}: ([^,:\n]+), \w+(?: '([^'\n]+)')?(?: -> '([^'\n]+)')?/g;

const REWORDED: Readonly<Record<string, string>> = {
  "illegal operation on a directory": "it is a folder",
};

/**
 * Returns an error with its causes. Errors of the system read `/etc/x: permission denied`, without
 * the path if the text before has named it.
 */
export const formatError = (error: unknown): string =>
  errorText(error).replaceAll(
    SYSTEM_ERROR,
    (_all, what: string, from: string | undefined, to: string | undefined, at: number, text) => {
      const path = to ?? from;
      const isNamed = path === undefined || String(text).slice(0, at).includes(path);
      return `${isNamed ? "" : `${path}: `}${REWORDED[what] ?? what}`;
    },
  );
