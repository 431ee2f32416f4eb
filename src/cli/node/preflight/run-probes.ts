// Runs the probe program on all hosts at the same time, and collects its reports.
import { randomBytes } from 'node:crypto'
import { createInterface } from 'node:readline'
import { canonicalIp } from '../../../common/ip.js'
import type { Host } from './candidates.js'
import type { NetworkCheck } from './plan.js'
import { PROBE_PROGRAM } from './probe-program.js'
import {
  evaluateProbes,
  type Probe,
  type ProbeReport,
  type ProbeResult,
  type Purpose,
  planProbes,
  portsOf,
} from './probes.js'
import type { RunningProgram } from './shell.js'

/** Starts a program as root on a host. */
export type Starter = (host: Host, command: readonly string[]) => RunningProgram

/** Tests the ports between the hosts. A host on which the program fails is reported as untested. */
export async function runProbes(hosts: readonly Host[], dataPathPort: number, start: Starter): Promise<NetworkCheck> {
  const token = randomBytes(8).toString('hex')
  const running = new Map<string, ProbeProcess>()
  for (const host of hosts.filter(({ facts }) => facts)) {
    // A member's ports belong to its daemon, even while that has not bound them.
    const ports = host.member ? [] : portsOf(host, dataPathPort).map((p) => `${p.purpose}/${p.protocol}/${p.port}`)
    running.set(host.name, new ProbeProcess(start(host, ['perl', '-e', PROBE_PROGRAM, token, ...ports])))
  }
  const untested = new Map<string, string>()
  const reports = new Map([...running].map(([name, { report }]) => [name, report]))
  const onEach = (step: (program: ProbeProcess, name: string) => Promise<void>): Promise<unknown> =>
    Promise.all(
      [...reports.keys()].map((name) =>
        step(running.get(name)!, name).catch((e: Error) => {
          untested.set(name, e.message)
          reports.delete(name)
        }),
      ),
    )
  await onEach((program) => program.readUntil('ready'))
  const probes = planProbes(hosts, reports, dataPathPort)
  const started = new Set(reports.keys())
  await onEach((program, name) => program.send(probes, name))
  await onEach((program) => program.stop())
  const wasInterrupted = (name: string): boolean => started.has(name) && untested.has(name)
  // Before 0.5.0, a node's rule against forged overlay frames drops the probe, which says nothing about the network.
  const isGuarded = ({ purpose, from, isUnsent }: ProbeResult): boolean =>
    purpose === 'vxlan' && isUnsent && hosts.some((h) => h.name === from && h.member)
  return {
    results: evaluateProbes(probes, reports).filter(
      (r) => !isGuarded(r) && !wasInterrupted(r.from) && !wasInterrupted(r.to),
    ),
    managerPortInUse: [...reports].filter(([, { inUse }]) => inUse.has('manager')).map(([name]) => name),
    untested,
  }
}

/** The probe program on one host. Its methods reject if the program ends early. */
class ProbeProcess {
  readonly report: ProbeReport = {
    listening: new Map(),
    inUse: new Set(),
    isCapturing: false,
    unsent: new Set(),
    connected: new Map(),
    received: new Map(),
    captured: new Map(),
  }
  readonly #lines: AsyncIterator<string>
  /** Resolves with the program's error, or "", when it has ended. */
  readonly #ended: Promise<string>

  constructor(private readonly child: RunningProgram) {
    this.#lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
    this.#ended = child.done.then(
      () => '',
      (e: Error) => e.message,
    )
  }

  /** Sends those of the probes that are from the host with this name. */
  send(probes: readonly Probe[], name: string): Promise<void> {
    const lines = probes.flatMap((p, index) =>
      p.from === name ? `${index} ${p.protocol} ${p.address} ${p.port} ${p.purpose}\n` : [],
    )
    this.child.stdin.write(`${lines.join('')}send\n`)
    return this.readUntil('sent')
  }

  /** Resolves when the program has released its ports. */
  async stop(): Promise<void> {
    this.child.stdin.end()
    await this.readUntil('done')
    await this.#ended
  }

  /** Adds the program's output to the report, up to this line. */
  async readUntil(last: string): Promise<void> {
    for (;;) {
      const line = await this.#lines.next()
      if (line.done) throw new Error((await this.#ended) || 'the test was interrupted')
      if (line.value === last) return
      const [event, key = '', value = ''] = line.value.split(' ')
      if (event === 'listening') this.report.listening.set(key as Purpose, Number(value))
      if (event === 'in-use') this.report.inUse.add(key as Purpose)
      if (event === 'unsent') this.report.unsent.add(Number(key))
      if (event === 'capturing') this.report.isCapturing = true
      if (event === 'connected' || event === 'received' || event === 'captured')
        this.report[event].set(Number(key), canonicalIp(value))
    }
  }
}
