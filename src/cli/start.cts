require('../common/node-version.cjs')

import buffer = require('node:buffer')
import fs = require('node:fs')
import path = require('node:path')
import url = require('node:url')
import vm = require('node:vm')

/** The CLI bundle. Packages ship the daemon and the lab as bundles too. */
const BUNDLE = path.join(__dirname, '../../cli/shoal.cjs')

/** Frequent commands. V8 deserializes a whole code cache, so these have smaller caches of their own. */
const OWN_CODE: readonly string[] = ['compose', 'ps']

/** The V8 code cache of a bundle, for the command's first argument. */
const codeFile = (bundle: string, word = ''): string =>
  OWN_CODE.includes(word) ? `${bundle}.${word}.code` : `${bundle}.code`

/**
 * Compiles a bundle as a function, with the code cache from build time, which saves a third of the command's run time.
 * Another V8 version or other flags reject the cache, and the source is compiled.
 */
function compile(bundle = BUNDLE, word = ''): vm.Script {
  let cachedData: Buffer | undefined
  try {
    cachedData = fs.readFileSync(codeFile(bundle, word))
  } catch {
    // Without the cache, startup is only slower.
  }
  const bytes = fs.readFileSync(bundle)
  // For ASCII, decoding as Latin-1 is twice as fast as UTF-8.
  const source = buffer.isAscii(bytes) ? bytes.toString('latin1') : bytes.toString()
  return new vm.Script(`(function (require, module, exports, __filename, __dirname, __url) {${source}\n})`, {
    filename: bundle,
    ...(cachedData && { cachedData }),
  })
}

/** Runs a bundle and returns its exports. Its relative paths are those of its module in build/src/PACKAGE. */
function run(script: vm.Script, bundle = BUNDLE): unknown {
  const own = { exports: {} }
  script.runInThisContext()(require, own, own.exports, bundle, path.dirname(bundle), url.pathToFileURL(bundle).href)
  return own.exports
}

if (require.main === module) run(compile(BUNDLE, process.argv[2]))

export = { BUNDLE, OWN_CODE, codeFile, compile, run }
