/** Changes valid inputs: their bytes, the words of a text, or the values of JSON. */
import { pick, type Draw } from "./random.ts";
import { parseJson } from "./target.ts";

/** Lengths and counts at which arithmetic goes wrong. */
const EDGES = [0, 1, 2, 0x7f, 0x80, 0xff, 0x100, 0x7fff, 0xffff, 0x10000, 2 ** 31 - 1, 2 ** 32 - 1];
const NUMBERS = [
  ..."0 -0 -1 1 0.5 255 65536 2147483648 4294967296 77777777777".split(" "),
  ..."8640000000000001 9007199254740991 9007199254740993 1e308 1e999 -1e999".split(" "),
];
const WORDS = [
  ...Array.from("\0\t\n\r \"'`\\/.,:;=*?[]{}()<>$#%&@!+-_^|~ü\u2028\ufeff😀"),
  ..."\r\n .. ../ ** ${ %00 %ff %2f [z-a] __proto__ constructor toString".split(" "),
];
const VALUES = [
  ...NUMBERS,
  ...'null true false "" "\\ud800" "constructor" "__proto__" [] {} [null] [[]]'.split(" "),
  '{"__proto__":{"polluted":1}}',
  '{"toString":1,"valueOf":1}',
];

interface MutationSite {
  readonly bytes: Buffer;
  readonly at: number;
  readonly draw: Draw;
  /** Another sample. */
  readonly other: Buffer;
  /** Bytes by which the input may grow. */
  readonly freeBytes: number;
}

const replace = ({ bytes, at }: MutationSite, length: number, by: Uint8Array | string): Buffer =>
  Buffer.concat([bytes.subarray(0, at), Buffer.from(by), bytes.subarray(at + length)]);

/** Prefers short lengths. */
const drawLength = (draw: Draw): number => 1 + draw(2 ** draw(10));

function putEdge(site: MutationSite): Buffer {
  const { draw } = site;
  const whole = Buffer.alloc(4);
  whole.writeUInt32LE(pick(draw, EDGES));
  const field = whole.subarray(0, pick(draw, [1, 2, 4]));
  return replace(site, field.length, draw(2) === 0 ? field : field.reverse());
}

/** Repeats a part, sometimes up to the limit: that finds recursion and backtracking. */
function repeat(site: MutationSite): Buffer {
  const { bytes, at, draw, freeBytes } = site;
  const own = bytes.subarray(at, at + 1 + draw(2 ** draw(7)));
  const part = own.length === 0 || draw(4) === 0 ? Buffer.from(pick(draw, WORDS)) : own;
  const times = Math.min(
    Math.floor(freeBytes / part.length),
    draw(8) === 0 ? freeBytes : drawLength(draw),
  );
  return replace(site, 0, Buffer.alloc(part.length * times, part));
}

function replaceNext(site: MutationSite, pattern: RegExp, by: readonly string[]): Buffer {
  const found = pattern.exec(site.bytes.toString("latin1", site.at, site.at + 256));
  const at = site.at + (found?.index ?? 0);
  return replace({ ...site, at }, found?.[0].length ?? 0, pick(site.draw, by));
}

/** Copies a part of another sample, or a whole block of it as tar has them. */
function splice(site: MutationSite): Buffer {
  const { other, draw } = site;
  const unit = other.length > 1_024 && draw(2) === 0 ? 512 : 1;
  const from = unit * draw(Math.floor(other.length / unit));
  const part = other.subarray(from, from + (unit === 1 ? drawLength(draw) : unit));
  return replace({ ...site, at: site.at - (site.at % unit) }, draw(2) * part.length, part);
}

const CHANGES: readonly ((site: MutationSite) => Buffer)[] = [
  (site) => replace(site, 1, Buffer.of((site.bytes[site.at] ?? 0) ^ (1 << site.draw(8)))),
  (site) => replace(site, 1, Buffer.of(site.draw(256))),
  (site) => replace(site, 1, String(site.draw(10))),
  (site) => replace(site, site.draw(2), pick(site.draw, WORDS)),
  (site) => replace(site, site.draw(4) === 0 ? Infinity : drawLength(site.draw), ""),
  (site) => replaceNext(site, /\d+/, NUMBERS),
  (site) => replaceNext(site, /\w+/, WORDS),
  putEdge,
  repeat,
  splice,
];

function changeBytes(given: Omit<MutationSite, "at">): Buffer {
  const { bytes, draw } = given;
  let at = draw(bytes.length + 1);
  // Binary formats are mostly padding.
  for (let tries = draw(8); tries > 0 && bytes[at] === 0; tries--) at = draw(bytes.length);
  return pick(draw, CHANGES)({ ...given, at });
}

/** Returns the JSON that takes a value's place. */
function otherValue(value: unknown, site: Omit<MutationSite, "at">): string {
  const { draw, freeBytes } = site;
  if (draw(40) === 0) return "[".repeat(freeBytes >> 2) + "]".repeat(freeBytes >> 2);
  if (draw(4) === 0) return pick(draw, VALUES);
  if (typeof value === "number") return pick(draw, NUMBERS);
  if (typeof value === "string") {
    const inner = { ...site, bytes: Buffer.from(value), freeBytes: freeBytes >> draw(2) };
    return JSON.stringify(changeBytes(inner).toString());
  }
  if (Array.isArray(value)) {
    const length = Math.min(drawLength(draw), freeBytes / JSON.stringify(value).length);
    return JSON.stringify(Array.from({ length }, () => pick<unknown>(draw, value)));
  }
  if (typeof value !== "object" || value === null) return pick(draw, VALUES);
  const fields = Object.entries(value);
  const [field] = fields.splice(draw(fields.length), draw(2));
  const added = draw(2) === 0 ? [] : [[pick(draw, WORDS), field?.[1] ?? "x"]];
  return JSON.stringify(Object.fromEntries([...fields, ...added]));
}

/** Replaces one value, so that the input stays JSON. Returns undefined for other inputs. */
function changeJson(site: Omit<MutationSite, "at">): Buffer | undefined {
  const { bytes, draw } = site;
  // JSON.stringify cannot write what an earlier change has nested deeply.
  if (!"[{".includes(bytes.toString("latin1", 0, 1)) || bytes.includes("[[[[[[")) return undefined;
  const root = bytes.length < 16_384 ? parseJson(bytes.toString()) : undefined;
  if (root === undefined) return undefined;
  const values: unknown[] = [];
  JSON.stringify(root, (_key, value: unknown) => (values.push(value), value));
  const chosen = draw(values.length);
  let seen = 0;
  const text = JSON.stringify(root, (_key, value: unknown) => (seen++ === chosen ? "§§" : value));
  return Buffer.from(text.replace('"§§"', () => otherValue(values[chosen], site)));
}

/** Makes a new input from one of the samples, with up to four changes. */
export function mutate(draw: Draw, samples: readonly Buffer[], maxBytes: number): Buffer {
  let bytes = pick(draw, samples);
  for (let left = 1 + draw(1 + draw(4)); left > 0; left--) {
    const freeBytes = Math.max(0, maxBytes - bytes.length);
    const site = { bytes, draw, freeBytes, other: pick(draw, samples) };
    bytes = (draw(6) === 0 ? undefined : changeJson(site)) ?? changeBytes(site);
  }
  return bytes.subarray(0, maxBytes);
}
