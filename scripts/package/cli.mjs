// The npm package with only the command. It is the same file for every platform, and is built with Node.js alone.
import { cpSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { moduleLicenses } from './copyright.mjs'
import { pack } from './npm.mjs'
import { stageCommand, writeVersion } from './stage.mjs'

const COMPILE_CACHE = 'build/src/cli/compile-cache.cjs'
/** Where the bundle's relative paths start. Node's compile cache only covers what `require` loads. */
const BUNDLE = 'build/src/cli/shoal.cjs'

/**
 * Both a shell script and JavaScript. Without "--" Node takes --env-file for its own, but BusyBox has no `env -S` to pass
 * it. Node resolves npm's link, since older macOS has no `readlink -f`. An old Node.js has to parse this file too.
 */
const LAUNCHER = `#!/bin/sh
':' //; exec node --no-warnings -- "$0" "$@"
require('../build/src/common/node-version.cjs')
require('../${COMPILE_CACHE}')(require('../package.json').version)
require('../${BUNDLE}')
`

/**
 * @param {{ build: import('../version.mjs').BuildVersion, out: string }} options
 * @returns {Promise<string>} the package's path
 */
export async function cliPackage({ build, out }) {
  const root = join(out, 'cli')
  rmSync(root, { recursive: true, force: true })
  mkdirSync(join(root, 'bin'), { recursive: true })
  writeFileSync(join(root, 'bin/shoal.cjs'), LAUNCHER, { mode: 0o755 })
  writeVersion(root, { ...build, isCliOnly: true })
  writeFileSync(join(root, 'THIRD-PARTY-LICENSES'), moduleLicenses(await stageCommand(root)))
  renameSync(join(root, 'build/cli/shoal.cjs'), join(root, BUNDLE))
  cpSync(COMPILE_CACHE, join(root, COMPILE_CACHE))
  for (const name of ['README.md', 'LICENSE', 'NOTICE']) cpSync(name, join(root, name))
  const { engines, license } = JSON.parse(readFileSync('package.json', 'utf8'))
  const manifest = {
    name: 'shoal-cli',
    version: build.version,
    description: 'The shoal command, without the daemon',
    license,
    engines,
    os: ['!win32'],
    bin: { shoal: 'bin/shoal.cjs' },
  }
  writeFileSync(join(root, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)
  return pack(root, join(out, `shoal-cli-${build.version}.tgz`))
}
