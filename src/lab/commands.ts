import { spawn } from 'node:child_process'
import { constants } from 'node:os'
import { systemClock } from '../common/clock.js'
import { invalid } from '../common/errors.js'
import { SHOALD, shoalCommand } from './binaries.js'
import { netnsPath } from './kernel.js'
import { Lab } from './lab.js'
import type { LabOptions } from './plan.js'
import { serveRegistry } from './registry.js'

type Print = (line: string) => void

const open = (name: string): Lab => Lab.open(name, systemClock)

/** Creates a lab and prints how to begin a swarm in it. */
export async function up(options: Omit<LabOptions, 'engineFlags'>, print: Print): Promise<void> {
  const lab = await Lab.up({ ...options, engine: options.engine || SHOALD, engineFlags: [] }, systemClock, print)
  ls(options.name, print)
  const m1 = lab.host('m1')
  print('\nThese hosts reach nothing but each other: bring images to them with "shoal load".')
  print(`${shoalCommand()} -H unix://${m1.socket} swarm init --advertise-addr ${m1.address}`)
}

/** Prints the hosts of a lab with their addresses and states. */
export function ls(name: string, print: Print): void {
  const lab = open(name)
  const rows = [
    ['HOST', 'ADDRESS', 'ROLE', 'STATE', 'PID', 'SOCKET'],
    ...lab.plan.hosts.map((h) => {
      const isUp = lab.isUp(h)
      const pid = isUp ? String(lab.daemonPid(h)) : '-'
      return [h.name, h.address, h.role, isUp ? 'up' : 'down', pid, `unix://${h.socket}`]
    }),
  ]
  const widths = rows[0]!.map((_, i) => Math.max(...rows.map((r) => r[i]!.length)))
  for (const r of rows)
    print(
      r
        .map((cell, i) => cell.padEnd(widths[i]!))
        .join('  ')
        .trimEnd(),
    )
}

/** Runs a command on a host. Resolves with its exit status. */
export async function exec(name: string, hostName: string, command: readonly string[]): Promise<number> {
  const host = open(name).host(hostName)
  const address = `unix://${host.socket}`
  const p = spawn('nsenter', [`--net=${netnsPath(host.netns)}`, ...command], {
    stdio: 'inherit',
    env: { ...process.env, DOCKER_HOST: address, SHOAL_HOST: address },
  })
  // The terminal sends these signals to the command too, which decides what to do.
  for (const signal of ['SIGINT', 'SIGQUIT'] as const) process.on(signal, () => {})
  return new Promise<number>((resolve, reject) => {
    p.on('error', reject)
    p.on('exit', (code, signal) => resolve(signal ? 128 + constants.signals[signal] : (code ?? 1)))
  })
}

/** Switches a host off, as a power failure would. */
export async function kill(name: string, host: string, print: Print): Promise<void> {
  const lab = open(name)
  await lab.kill(lab.host(host))
  print(`${host} is off`)
}

/** Switches a host on again. */
export async function start(name: string, host: string, print: Print): Promise<void> {
  const lab = open(name)
  await lab.start(lab.host(host))
  print(`${host} answers`)
}

/** Blocks the packets between two hosts, or with `oneWay` only those from `a` to `b`. */
export async function partition(name: string, a: string, b: string, oneWay: boolean, print: Print): Promise<void> {
  const lab = open(name)
  await lab.partition(lab.host(a), lab.host(b), { oneWay })
  print(oneWay ? `nothing passes from ${a} to ${b}` : `nothing passes between ${a} and ${b}`)
}

/** Removes all partitions. */
export async function heal(name: string, print: Print): Promise<void> {
  await open(name).heal()
  print('all hosts reach each other')
}

/** Removes a lab with everything that belongs to it. */
export async function down(name: string, print: Print): Promise<void> {
  await open(name).down()
  print(`lab "${name}" is gone`)
}

/** Serves the images below a directory until the process is stopped. */
export async function registry(dir: string, address: string): Promise<never> {
  const [, host, port] = /^([\d.]+):(\d+)$/.exec(address) ?? []
  if (!host) throw invalid('badAddress', `registry address "${address}": use ADDRESS:PORT, such as 127.0.0.1:5000`)
  await serveRegistry(dir, host, Number(port))
  return new Promise<never>(() => {})
}
