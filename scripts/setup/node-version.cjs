// Node.js 10 must be able to parse this file.

/**
 * Ends the process if its Node.js is too old. The bundler copies this function's text to the start
 * of the executable, so the function uses nothing else of this file.
 * @param needsBuildTools the bundler also refuses 21 to 22.11, where a built package still starts
 */
exports.checkNodeVersion = function (needsBuildTools) {
  const [major, minor] = process.versions.node.split(".").map(Number);
  const isSince = (first, firstMinor) => major > first || (major === first && minor >= firstMinor);
  if (needsBuildTools && major > 20 ? isSince(22, 12) : isSince(20, 19)) return;
  console.error(
    "error: templatecenter needs Node.js 22.12 or newer, or 20.19 or a later 20; " +
      `${process.execPath} is ${process.versions.node}\n` +
      "hint: get the current LTS release from https://nodejs.org/en/download",
  );
  process.exit(1);
};
