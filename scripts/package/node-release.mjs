// The release of Node.js that --node names.
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'

/** As readelf names them. */
const MACHINES = { x64: 'X86-64', arm64: 'AArch64' }

/**
 * Returns the release's directory. An archive is unpacked into `scratch`.
 * @param {{ path: string, arch: 'x64' | 'arm64', scratch: string }} options
 * @returns {string}
 */
export function nodeRelease({ path, arch, scratch }) {
  const refusal = (why) =>
    new Error(`--node ${path}: ${why}: specify node-VERSION-linux-${arch}.tar.xz or .tar.gz, or its unpacked directory`)
  if (!existsSync(path)) throw refusal('no such file')
  const isArchive = !statSync(path).isDirectory()
  const dir = isArchive ? scratch : path
  if (isArchive) {
    rmSync(dir, { recursive: true, force: true })
    mkdirSync(dir, { recursive: true })
    const tar = spawnSync('tar', ['--force-local', '--no-same-owner', '--strip-components=1', '-C', dir, '-xf', path])
    if (tar.status !== 0) throw refusal(String(tar.stderr).trim().split('\n')[0])
  }
  for (const file of ['bin/node', 'LICENSE']) if (!existsSync(join(dir, file))) throw refusal(`it has no ${file}`)
  if (!String(spawnSync('readelf', ['-h', join(dir, 'bin/node')]).stdout).includes(MACHINES[arch]))
    throw refusal(`it is not for Linux on ${arch}`)
  return dir
}
