// Official builds of Node.js: the one that --node names, and the one that runs the build.
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { NODE_MAJOR } from '../node-version.mjs'

/** @typedef {{ version: string, program: string, prefix: string }} NodeRelease */

/** As readelf names them. */
const MACHINES = { x64: 'X86-64', arm64: 'AArch64' }
/** A build for another architecture cannot be asked for its version. */
const VERSION_HEADER = 'include/node/node_version.h'

/**
 * Returns the release at `path`. An archive is unpacked into `scratch`.
 * @param {{ path: string, arch: 'x64' | 'arm64', scratch: string }} options
 * @returns {NodeRelease}
 */
export function nodeRelease({ path, arch, scratch }) {
  const refusal = (why) =>
    new Error(
      `--node ${path}: ${why}: specify node-v${NODE_MAJOR}.X.Y-linux-${arch}.tar.xz or .tar.gz, or its unpacked directory`,
    )
  if (!existsSync(path)) throw refusal('no such file')
  const isArchive = !statSync(path).isDirectory()
  const prefix = isArchive ? scratch : path
  if (isArchive) {
    rmSync(prefix, { recursive: true, force: true })
    mkdirSync(prefix, { recursive: true })
    const options = ['--force-local', '--no-same-owner', '--strip-components=1']
    const tar = spawnSync('tar', [...options, '-C', prefix, '-xf', path])
    if (tar.status !== 0) throw refusal(String(tar.stderr).trim().split('\n')[0])
  }
  for (const file of ['bin/node', VERSION_HEADER])
    if (!existsSync(join(prefix, file))) throw refusal(`it has no ${file}`)
  const program = join(prefix, 'bin/node')
  if (!String(spawnSync('readelf', ['-h', program]).stdout).includes(MACHINES[arch]))
    throw refusal(`it is not for Linux on ${arch}`)
  const header = readFileSync(join(prefix, VERSION_HEADER), 'utf8')
  const numbers = [...header.matchAll(/define NODE_(?:MAJOR|MINOR|PATCH)_VERSION (\d+)/g)].map((m) => Number(m[1]))
  const version = numbers.join('.')
  if (numbers[0] !== NODE_MAJOR) throw refusal(`it is Node.js ${version}`)
  return { version, program, prefix }
}

/**
 * Returns the Node.js that runs the build, or null if it needs the libraries of a distribution or of a conda environment.
 * @returns {NodeRelease | null}
 */
export function runningRelease() {
  const isShared = Object.entries(process.config.variables).some(([k, v]) => k.startsWith('node_shared') && v === true)
  const program = process.execPath
  return isShared ? null : { version: process.versions.node, program, prefix: dirname(dirname(program)) }
}
