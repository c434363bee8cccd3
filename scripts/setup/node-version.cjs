// Node.js 10 must be able to parse this file.

/**
 * Ends the process if its Node.js is too old. The bundler copies this function's text to the start
 * of the executable, so the function uses nothing else of this file.
 */
exports.checkNodeVersion = function () {
  if (parseInt(process.versions.node, 10) >= 26) return;
  console.error(
    "error: templatecenter needs Node.js 26 or newer; " +
      `${process.execPath} is ${process.versions.node}\n` +
      "hint: get it from https://nodejs.org/en/download",
  );
  process.exit(1);
};
