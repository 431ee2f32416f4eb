// What the tests of the WireGuard data path share: a lab from a file, a service on each host, and a packet capture.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { call, WEB_CHANGES, webRootfs } from '../../src/lab/index.js'
import { netnsPath } from '../../src/lab/kernel.js'
import { lastByte } from '../../src/lab/plan.js'
import { LabCommand, SHOAL } from '../lab/support.js'
import { type Result, run } from '../support/run.js'
import { requireProgram } from '../support/skip.js'
import { clock, Lab, type LabHost, until } from './support.js'

/** Requests, responses, images and volumes all contain this text. */
export const PAYLOAD = 'for-nobody-else'
const WAIT_S = 120
const LOG_CHARS = 3000

export class DataPathLab extends LabCommand {
  async up(file: string): Promise<void> {
    for (const program of ['wg', 'wireguard-go', 'tcpdump', 'curl']) requireProgram(program)
    await this.run('down')
    writeFileSync(join(this.dir, 'lab.yaml'), `subnet: ${this.subnet}\n${file}`)
    await this.ok('up', '--file', 'lab.yaml')
  }

  get lab(): Lab {
    return Lab.open(this.name, clock)
  }

  host(name: string): LabHost {
    return this.lab.host(name)
  }

  tryShoal(host: string, ...args: string[]): Promise<Result> {
    const env = { ...this.env, DOCKER_HOST: `unix://${this.host(host).socket}` }
    return run(SHOAL, args, { env, cwd: this.dir, timeout: WAIT_S * 1000 })
  }

  /** Runs `shoal` for a host's daemon, and returns its output. */
  async shoal(host: string, ...args: string[]): Promise<string> {
    const { status, stdout, stderr } = await this.tryShoal(host, ...args)
    if (status !== 0) throw new Error(`${host}: shoal ${args.join(' ')}: ${status}: ${stdout}${stderr}`)
    return stdout.trim()
  }

  /** The error message of a `shoal` command that has to fail. */
  async refusal(host: string, ...args: string[]): Promise<string> {
    const { status, stdout, stderr } = await this.tryShoal(host, ...args)
    if (status === 0) throw new Error(`${host}: shoal ${args.join(' ')} succeeded: ${stdout}`)
    return stderr
  }

  /** Runs a program in a host's network namespace. */
  on(host: string, ...command: string[]): Promise<string> {
    return this.lab.inNetns(this.host(host).netns, command)
  }

  /** Makes an image that only this host has. Its file /origin names the host. */
  async makeImage(host: string, name: string): Promise<void> {
    const changes = WEB_CHANGES.map((change) => `changes=${encodeURIComponent(change)}`).join('&')
    await call(this.host(host).socket, 'POST', `/images/create?fromSrc=-&repo=base&${changes}`, { stream: webRootfs() })
    const write = `echo ${PAYLOAD} from ${host} ${name} >/origin`
    await this.shoal(host, 'run', '--name', name, '--network', 'none', 'base', 'sh', '-c', write)
    await this.shoal(host, 'commit', '--change', WEB_CHANGES[0]!, name, name)
  }

  /** The published port of the service on a host. */
  portOf(host: string): number {
    return 8000 + lastByte(this.host(host).address)
  }

  /** Starts the service `on-HOST` there. Its task answers with its host name, PAYLOAD-HOST. */
  async serve(manager: string, host: string, image: string, ...flags: string[]): Promise<void> {
    const place = ['--name', `on-${host}`, '--constraint', `node.hostname==${host}`, '--hostname', `${PAYLOAD}-${host}`]
    const quick = ['--detach', '--no-resolve-image', '--stop-signal', 'KILL', '--restart-delay', '100ms']
    const network = ['--network', 'app', '--publish', `${this.portOf(host)}:80`]
    await this.shoal(manager, 'service', 'create', ...place, ...quick, ...network, ...flags, image)
  }

  /** The container of the service on a host, once it runs. */
  container(host: string): Promise<string> {
    return until(`the task on ${host} runs`, WAIT_S, async () => {
      const all = await call<{ Id: string; Names: string[] }[]>(this.host(host).socket, 'GET', '/containers/json')
      return all.find((c) => c.Names[0]!.startsWith(`/on-${host}.`))?.Id
    })
  }

  /** Runs a command in the task on a host. */
  async inTask(host: string, ...command: string[]): Promise<string> {
    return this.shoal(host, 'exec', await this.container(host), ...command)
  }

  /** One request from a host to the task on another. A published port and a domain are asked at the first host. */
  async request(from: string, to: string, by: 'port' | 'domain' | 'name'): Promise<string> {
    const path = `/cgi-bin/who?${PAYLOAD}`
    if (by === 'name') return this.inTask(from, 'timeout', '3', 'wget', '-qO-', `http://on-${to}${path}`)
    const target =
      by === 'port'
        ? [`http://127.0.0.1:${this.portOf(to)}${path}`]
        : ['-H', `Host: ${to}.test`, `http://127.0.0.1${path}`]
    return (await this.on(from, 'curl', '--noproxy', '*', '-sSf', '-m', '3', ...target)).trim()
  }

  /** Waits until each of the hosts gets an answer from the task on each other one. Returns the number of pairs. */
  async connects(hosts: readonly string[], by: 'port' | 'domain' | 'name', seconds = WAIT_S): Promise<number> {
    const pairs = hosts.flatMap((from) => hosts.filter((to) => to !== from).map((to) => [from, to] as const))
    await Promise.all(pairs.map(([from, to]) => this.answers(from, to, by, seconds)))
    return pairs.length
  }

  answers(from: string, to: string, by: 'port' | 'domain' | 'name', seconds = WAIT_S): Promise<boolean> {
    const isAnswered = async (): Promise<boolean> => (await this.request(from, to, by)) === `${PAYLOAD}-${to}`
    return until(`${from} reaches the task on ${to} by its ${by}`, seconds, isAnswered).catch(async (error: Error) => {
      throw new Error([error.message, await this.#diagnosis(from), await this.#diagnosis(to)].join('\n'))
    })
  }

  /** Returns what `network doctor` finds on a host, and the end of its daemon's log. */
  async #diagnosis(host: string): Promise<string> {
    const { stdout, stderr } = await this.tryShoal(host, 'network', 'doctor')
    return `== ${host}\n${stdout}${stderr}${readFileSync(this.host(host).log, 'utf8').slice(-LOG_CHARS)}`
  }

  /** Captures all packets on the lab's switch, which every packet between sites passes. */
  async capture(): Promise<Capture> {
    const file = join(this.dir, 'switch.pcap')
    const flags = ['-i', 'br0', '-Z', 'root', '-U', '--immediate-mode', '-B', '65536', '-w', '-']
    const script = `exec nsenter --net=${netnsPath(this.lab.plan.switchNetns)} tcpdump "$@" >${file}`
    const tcpdump = spawn('sh', ['-c', script, 'sh', ...flags], { stdio: ['ignore', 'ignore', 'pipe'] })
    const closed = once(tcpdump, 'close')
    let messages = ''
    tcpdump.stderr.on('data', (text) => {
      messages += text
    })
    await until('tcpdump listens', WAIT_S, async () => messages.includes('listening on'))
    return {
      hasPayload: () => readFileSync(file).includes(PAYLOAD),
      packets: async (filter) => {
        const { status, stdout, stderr } = await run('tcpdump', ['-nq', '-r', '-', filter], {
          input: readFileSync(file),
        })
        if (status !== 0) throw new Error(stderr)
        return stdout.split('\n').filter(Boolean)
      },
      stop: async () => {
        tcpdump.kill('SIGINT')
        await closed
      },
    }
  }
}

export interface Capture {
  hasPayload(): boolean
  /** A line for each packet that matches a filter of pcap-filter(7). The capture has to be stopped. */
  packets(filter: string): Promise<string[]>
  stop(): Promise<void>
}

/** Runs one step of a soak, and prints its duration. */
export async function step(what: string, work: () => Promise<unknown>): Promise<void> {
  const begun = performance.now()
  await work()
  console.log(`ok  ${((performance.now() - begun) / 1000).toFixed(0).padStart(3)} s  ${what}`)
}
