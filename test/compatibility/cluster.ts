// A lab whose hosts run the build of any checkout, and can be upgraded to another one.
import assert from 'node:assert/strict'
import type { ChildProcess } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { netnsPath } from '../../src/lab/kernel.js'
import { call, type Lab, type LabHost, lab, SHOALD, swarm, until, webImage } from '../integration/support.js'
import { type Result, run, start } from '../support/run.js'
import { requireProgram } from '../support/skip.js'

export const METRICS_ADDRESS = '127.0.0.1:9323'
export const API_RECORDS = 'api-records.jsonl'
export const REGISTRY_LOGIN = { username: 'deploy', password: 'registry-password' }
export const WAIT_S = 120
const SERVERS_PORT = 5001
const MODULES = resolve('build/test/compatibility')

export interface ClusterOptions {
  readonly name: string
  readonly subnet: string
  /** A built checkout. */
  readonly checkout: string
  readonly managers: number
  readonly workers: number
}

export interface CommandOptions {
  /** The checkout whose `shoal` command is used. */
  readonly client?: string
  readonly host?: LabHost
  readonly cwd?: string
  readonly input?: string
  readonly timeoutS?: number
}

export const shoaldOf = (checkout: string): string =>
  resolve(checkout) === process.cwd() ? SHOALD : resolve(checkout, 'bin/shoald')

export class Cluster {
  readonly hosts: readonly LabHost[]
  readonly manager: LabHost
  /** The address of servers.ts, on the lab's switch. */
  readonly servers: string
  image = ''
  /** What the webhook has received, a line for each request. */
  notifications = ''
  #serversProcess: ChildProcess | null = null

  private constructor(
    readonly lab: Lab,
    private readonly dir: string,
    /** The checkout whose `shoal` command is used. */
    public client: string,
  ) {
    this.hosts = lab.plan.hosts
    this.manager = this.hosts[0]!
    this.servers = `${lab.plan.subnet}.254:${SERVERS_PORT}`
  }

  static async up({ name, subnet, checkout, managers, workers }: ClusterOptions): Promise<Cluster> {
    for (const program of ['curl', 'haproxy', 'restic', 'wg', 'wireguard-go']) requireProgram(program)
    const dir = mkdtempSync('/var/tmp/shoal-compatibility-')
    const engine = `#!/bin/sh
export API_RECORDS='${dir}/${API_RECORDS}' NODE_OPTIONS='--import "${MODULES}/api-recorder.js"'
exec "$(cat "${dir}/$(hostname).shoald" 2>/dev/null || echo '${shoaldOf(checkout)}')" "$@"
`
    writeFileSync(join(dir, 'shoald'), engine, { mode: 0o755 })
    const flags = ['--metrics-addr', METRICS_ADDRESS, '--insecure-registry', `${subnet}.254:${SERVERS_PORT}`]
    let cluster: Cluster | undefined
    try {
      cluster = new Cluster(await lab(name, subnet, managers, workers, flags, join(dir, 'shoald')), dir, checkout)
      await swarm(cluster.lab)
      cluster.image = await webImage(cluster.lab, cluster.manager)
      await cluster.#startServers()
      return cluster
    } catch (e) {
      await cluster?.down()
      rmSync(dir, { recursive: true, force: true })
      throw e
    }
  }

  async down(): Promise<void> {
    this.#serversProcess?.kill()
    await this.lab.down()
    rmSync(this.dir, { recursive: true, force: true })
  }

  /** A path that all hosts share. */
  file(name: string): string {
    return join(this.dir, name)
  }

  /** Runs a command that has to succeed on the first manager. A string is split at its spaces. */
  async shoal(command: string | readonly string[], input = ''): Promise<string> {
    const args = typeof command === 'string' ? command.split(' ') : command
    const { status, stdout, stderr } = await this.run(args, { input })
    assert.equal(status, 0, `shoal ${args.join(' ')}: ${stdout}${stderr}`)
    return stdout.trim()
  }

  /** Runs a command with any exit status. */
  run(args: readonly string[], options: CommandOptions = {}): Promise<Result> {
    const { client = this.client, host = this.manager, timeoutS = WAIT_S, cwd, input } = options
    const env = { ...process.env, DOCKER_HOST: `unix://${host.socket}`, DOCKER_CONFIG: this.file('client') }
    return run(resolve(client, 'bin/shoal'), args, { env, cwd, input, timeout: timeoutS * 1000 })
  }

  get<T>(path: string, host = this.manager): Promise<T> {
    return call<T>(host.socket, 'GET', path)
  }

  /** Runs curl on the switch. */
  curl(...args: string[]): Promise<string> {
    return this.lab.inNetns(this.lab.plan.switchNetns, ['curl', '-fsS', '--noproxy', '*', '-m', '20', ...args])
  }

  /** Restarts a host's daemon from another checkout, as packaging/debian/postinst does. */
  upgrade(host: LabHost, checkout: string): Promise<void> {
    return this.upgradeTogether([host], checkout)
  }

  /** Stops the daemons of all these hosts, and then starts them from another checkout. Containers keep running. */
  async upgradeTogether(hosts: readonly LabHost[], checkout: string): Promise<void> {
    for (const host of hosts) {
      writeFileSync(this.file(`${host.name}.shoald`), shoaldOf(checkout))
      writeFileSync(join(host.execRoot, 'when-stopped'), 'keep\n')
      await this.lab.stopDaemon(host)
    }
    await Promise.all(hosts.map((host) => this.lab.startDaemon(host)))
  }

  /** The last warnings and errors of each daemon. */
  logs(): string {
    const linesOf = (host: LabHost): string[] =>
      readFileSync(host.log, 'utf8')
        .split('\n')
        .filter((line) => /level\W+(warn|error)/.test(line))
    return this.hosts
      .flatMap((host) =>
        linesOf(host)
          .slice(-12)
          .map((line) => `${host.name} ${line.slice(0, 400)}`),
      )
      .join('\n')
  }

  async #startServers(): Promise<void> {
    const { switchNetns, registry } = this.lab.plan
    const credentials = `${REGISTRY_LOGIN.username}:${REGISTRY_LOGIN.password}`
    const command = [process.execPath, `${MODULES}/servers.js`, String(SERVERS_PORT), registry, credentials]
    this.#serversProcess = start('nsenter', [`--net=${netnsPath(switchNetns)}`, ...command]).running
    this.#serversProcess.stdout!.on('data', (chunk: Buffer) => {
      this.notifications += chunk.toString()
    })
    await until('the servers listen', WAIT_S, async () => this.notifications.includes('listening'))
  }
}
