// Compares the runtime and the linked libraries in a package's SBOM with the newest versions in conda-forge and apt.
import { execFileSync, spawnSync } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { installer, PLATFORMS } from '../package/runtime.mjs'
import { hostDistribution } from '../package/sbom.mjs'

/** @typedef {{ name: string, version: string, purl: string }} Component */

const run = (program, args) =>
  execFileSync(program, args, {
    encoding: 'utf8',
    stdio: 'pipe',
    timeout: 300_000,
    maxBuffer: 1 << 26,
    env: { ...process.env, LC_ALL: 'C' },
  })
const isOlder = (a, b) => spawnSync('dpkg', ['--compare-versions', a, 'lt', b]).status === 0
const qualifier = ({ purl }, name) => new URL(purl).searchParams.get(name)
const isNode = ({ name }) => name === 'node' || name === 'nodejs'

const SOURCES = [
  {
    name: 'conda-forge',
    purls: /^pkg:(conda\/|generic\/node@)/,
    newest: newestInConda,
    remedy: (c) => (isNode(c) ? 'build with a newer one, or use --node' : 'remove build/package/runtime'),
  },
  { name: 'apt', purls: /^pkg:deb\//, newest: newestInApt, remedy: () => 'upgrade it, and remove build/native*' },
]

/**
 * @param {{ components?: Component[] }} sbom
 * @returns {{ current: number, warnings: string[] }} how many components are up to date, and what is outdated or unknown
 */
export function findOutdated({ components = [] }) {
  const result = { current: 0, warnings: [] }
  for (const source of SOURCES) {
    const own = components.filter(({ purl }) => source.purls.test(purl))
    if (own.length === 0) continue
    const scratch = mkdtempSync(join(tmpdir(), 'shoal-outdated-'))
    try {
      const versions = source.newest(own, scratch)
      for (const c of own) {
        const newest = versions.get(c.name)
        if (!newest) result.warnings.push(`${c.name} ${c.version} was not checked: ${source.name} does not offer it`)
        else if (isOlder(c.version, newest))
          result.warnings.push(`${c.name} ${c.version} is outdated, ${source.name} has ${newest}: ${source.remedy(c)}`)
        else result.current++
      }
    } catch (e) {
      const reason = (e.stderr || e.message).trim().split('\n')[0]
      result.warnings.push(`failed to check ${own.map((c) => c.name).join(', ')} in ${source.name}: ${reason}`)
    } finally {
      rmSync(scratch, { recursive: true })
    }
  }
  return result
}

/** The newest Node.js of the same major version, with the newest libraries that it accepts. */
function newestInConda(components, scratch) {
  const node = components.find(isNode)
  const platform = qualifier(node, 'subdir') ?? PLATFORMS[process.arch]
  const args = ['create', '--dry-run', '--json', '-y', '-p', join(scratch, 'env'), '-c', 'conda-forge']
  const plan = JSON.parse(run(installer(), [...args, '--platform', platform, `nodejs=${node.version.split('.')[0]}`]))
  const versions = new Map(plan.actions.LINK.map(({ name, version }) => [name, version]))
  return versions.set('node', versions.get('nodejs'))
}

/** Reads the sources into empty lists, since the host's may be as old as its packages. */
function newestInApt(components, scratch) {
  const distro = qualifier(components[0], 'distro')
  if (distro !== hostDistribution().distro) throw new Error(`the package was built on ${distro}, unlike this host`)
  chmodSync(scratch, 0o755)
  mkdirSync(join(scratch, 'partial'))
  const settings = [`State::Lists=${scratch}`, 'State::status=/dev/null', 'Cache::pkgcache=', 'Cache::srcpkgcache=']
  const options = settings.flatMap((setting) => ['-o', `Dir::${setting}`])
  run('apt-get', [...options, '-o', 'APT::Update::Error-Mode=any', '-o', 'Acquire::Languages=none', '-qq', 'update'])
  const policy = run('apt-cache', [...options, 'policy', '--', ...components.map((c) => c.name)])
  return new Map(
    [...policy.matchAll(/^(\S+):\n.*\n +Candidate: (\d\S*)/gm)].map(([, name, version]) => [name, version]),
  )
}
