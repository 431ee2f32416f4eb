// npm run soak -- hosts [MACHINE|CHECK...]: Shoal's package on fresh machines of Debian, as their users have it. Without arguments everything.
import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { Machine } from '../vm/machine.js'
import { tryManual } from '../vm/manual.js'
import { Results, rows } from '../vm/results.js'

/** Kernel and root of each: the oldest kernel that is supported, and what the two Debians bring themselves. */
const MACHINES = {
  'debian-12-5.10': { kernel: 'bullseye', root: 'bookworm' },
  'debian-12-6.1': { kernel: 'bookworm', root: 'bookworm' },
  'debian-13-6.12': { kernel: 'trixie', root: 'trixie' },
} as const
/** In the order in which they run: purge.sh compares with the fresh machine, systemd.sh begins without Shoal. Each script installs what it misses. */
const CHECKS = ['docker', 'reboot', 'purge', 'systemd', 'firewall', 'apparmor', 'shortcuts'] as const
/** Of two machines in one swarm. */
const PAIR_CHECKS = ['swarm', 'networks'] as const
const PAIR = 'two machines'
/** What the manual says, on three machines and then on a fresh one. */
const MANUAL = 'manual'
/** How much longer than without Shoal a reboot may take. */
const REBOOT_SECONDS = 15

const words = process.argv.slice(2)
const known = [...Object.keys(MACHINES), ...CHECKS, ...PAIR_CHECKS, MANUAL]
const unknown = words.find((w) => !known.includes(w))
if (unknown) {
  console.error(`no machine or check "${unknown}": ${known.join(', ')}`)
  process.exit(1)
}
const picked = (all: readonly string[]): string[] => {
  const named = all.filter((w) => words.includes(w))
  return named.length > 0 ? named : [...all]
}

/** The package of this build. It is made anew when the build is newer. */
function debianPackage(): string {
  const folder = 'build/package'
  const find = (): string | undefined =>
    existsSync(folder) ? readdirSync(folder).find((f) => /^shoal_.*_amd64\.deb$/.test(f)) : undefined
  const found = find()
  if (!found || statSync(join(folder, found)).mtimeMs < statSync('build/.built').mtimeMs) {
    const made = spawnSync(process.execPath, ['scripts/package.mjs', '--level', '1'], { stdio: 'inherit' })
    if (made.status !== 0) throw new Error(`scripts/package.mjs ended with ${made.signal ?? made.status}`)
  }
  return join(folder, find()!)
}

async function one(name: keyof typeof MACHINES, deb: string): Promise<void> {
  const results = new Results(name)
  const checks = picked(CHECKS)
  const m = await Machine.boot({ ...MACHINES[name], files: [deb] })
  try {
    results.add('boots', true)
    const tools = await m.run('command -v node gcc cc make')
    results.add('has no Node and no compiler', tools.output.trim() === '')
    let without = 0
    if (checks.includes('reboot')) {
      without = await m.reboot()
      results.add(`reboots without Shoal in ${without.toFixed(0)} s`, true)
    }
    await m.ok('./purge.sh before')
    const installed = await m.run('./install.sh', { seconds: 1800, print: results.print })
    results.add('apt install', installed.status === 0)
    const unit = await m.run('systemctl is-active shoald')
    results.add('the unit is up', unit.output.trim() === 'active')
    for (const check of checks) {
      const reboots = m.reboots.length
      if (existsSync(`test/vm/${check}.sh`)) await results.script(m, `${check}.sh`)
      else results.add(`${check}.sh is not there`, false)
      if (check === 'reboot' && m.reboots.length > reboots) {
        const took = m.reboots[reboots]!
        results.add(
          `reboots in ${took.toFixed(0)} s, ${without.toFixed(0)} s without Shoal`,
          took <= without + REBOOT_SECONDS,
        )
      }
    }
  } finally {
    await m.close()
  }
}

/** Two machines of different kernels on one wire, in one swarm. */
async function pair(deb: string): Promise<void> {
  const results = new Results(PAIR)
  const checks = picked(PAIR_CHECKS)
  const files = [deb]
  const first = await Machine.boot({ ...MACHINES['debian-12-6.1'], files, cpus: 1, isCaptured: true })
  try {
    const second = await Machine.boot({ ...MACHINES['debian-13-6.12'], files, cpus: 1, beside: first })
    try {
      results.add('both boot', true)
      for (const m of [first, second]) await m.ok('./install.sh', 1800)
      results.add('apt install on both', true)
      await first.ok(`./swarm.sh init ${first.address}`, 600)
      const token = await first.ok('./swarm.sh token', 300)
      await second.ok(`./swarm.sh join ${token} ${first.address}`, 600)
      results.add('the second joins', true)
      const step = async (m: Machine, script: string): Promise<void> => {
        const { status } = await m.run(`./${script}`, { seconds: 1800, print: results.print })
        if (status !== 0) results.add(`${script} ended with ${status}`, false)
      }
      if (checks.includes('swarm'))
        for (const [m, part] of [
          [first, 'service'],
          [first, 'network'],
          [second, 'network'],
        ] as const)
          await step(m, `swarm.sh ${part} ${first.address} ${second.address}`)
      if (checks.includes('networks')) {
        await step(first, 'networks.sh networks 1')
        for (const part of ['start', 'check'])
          for (const [i, m] of [first, second].entries()) await step(m, `networks.sh ${part} ${i + 1}`)
        const seen = first.captured()
        results.add('an overlay network is read on the wire', seen.includes('in-the-open'))
        results.add('an encrypted one is not', !seen.includes('for-nobody-else'))
      }
    } finally {
      await second.close()
    }
  } finally {
    await first.close()
  }
}

const deb = debianPackage()
// A word that names no machine asks for its check on all single machines
const isOfPair = (w: string): boolean => (PAIR_CHECKS as readonly string[]).includes(w)
const singles =
  words.length > 0 && words.every((w) => isOfPair(w) || w === MANUAL)
    ? []
    : (picked(Object.keys(MACHINES)) as (keyof typeof MACHINES)[])
const jobs: [string, () => Promise<void>][] = singles.map((name) => [name, () => one(name, deb)])
if (words.length === 0 || words.some(isOfPair)) jobs.push([PAIR, () => pair(deb)])
if (words.length === 0 || words.includes(MANUAL)) jobs.push([MANUAL, () => tryManual(MACHINES['debian-12-6.1'], deb)])
for (const [name, job] of jobs) {
  try {
    await job()
  } catch (e) {
    console.error(e)
    rows.push({ machine: name, check: (e as Error).message.split('\n')[0]!, ok: false, seconds: 0 })
  }
}

console.log()
for (const r of rows)
  console.log(
    `${r.ok ? 'ok    ' : 'FAILED'}  ${r.machine.padEnd(14)}  ${r.seconds.toFixed(0).padStart(4)} s  ${r.check}`,
  )
const failed = rows.filter((r) => !r.ok).length
console.log(`${rows.length - failed} passed, ${failed} failed`)
process.exit(failed > 0 ? 1 : 0)
