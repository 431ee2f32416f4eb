// Three managers that are gateways. Their CA and DNS server run on the lab's switch, which has no route to anywhere else.
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { netnsPath } from '../../src/lab/kernel.js'
import { type Result, run } from '../support/run.js'
import { requireProgram } from '../support/skip.js'
import { DEFAULT_TIMEOUTS } from '../support/timeouts.js'
import type { LoadReport } from './gateway-programs.js'
import { writeKnotConfig } from './knot.js'
import type { Teardowns } from './monitoring.js'
import { call, type Lab, type LabHost, lab, swarm, until, webImage } from './support.js'
import { shoal } from './updates.js'

const PROGRAMS = join(dirname(fileURLToPath(import.meta.url)), 'gateway-programs.js')
export const WAIT_S = 120
export const METRICS = '127.0.0.1:9323'

/** A program on the switch, and what it has printed. */
interface Background {
  readonly child: ChildProcess
  output: string
}

export interface DomainJson {
  readonly Name: string
  readonly Certificate: { readonly Serial: string } | null
  readonly Error: string
  readonly ServedBy: readonly string[]
}

export class GatewayLab {
  readonly hosts: readonly [LabHost, LabHost, LabHost]
  /** The switch's address. */
  readonly outside: string
  image = ''
  #pebble: Background | null = null
  readonly #programs: Background[] = []

  private constructor(readonly lab: Lab) {
    this.hosts = lab.plan.hosts as [LabHost, LabHost, LabHost]
    this.outside = `${lab.plan.subnet}.254`
  }

  /** With HAPROXY3 set to the directory of test/vm/images/haproxy3.sh, the third host runs that version. */
  static async up(name: string, subnet: string): Promise<GatewayLab> {
    for (const program of ['haproxy', 'pebble', 'pebble-challtestsrv', 'openssl', 'curl']) requireProgram(program)
    const g = new GatewayLab(await lab(name, subnet, 3, 0, ['--metrics-addr', METRICS]))
    try {
      if (process.env.HAPROXY3) {
        await g.lab.killDaemon(g.hosts[2])
        await g.startDaemon(g.hosts[2])
      }
      await swarm(g.lab, DEFAULT_TIMEOUTS)
      g.image = await webImage(g.lab, g.hosts[0])
      await g.#startCa()
      return g
    } catch (e) {
      await g.down()
      throw e
    }
  }

  /** Starts only the CA and its DNS server, on a lab that the caller takes down. */
  static async on(l: Lab, t: Teardowns): Promise<GatewayLab> {
    const g = new GatewayLab(l)
    t.teardown(() => g.#killPrograms())
    await g.#startCa()
    return g
  }

  /** The same with Knot DNS as the hosts' name server. It has the zone example.com, and takes updates with the TSIG key "lego". */
  static async withDnsUpdates(l: Lab, t: Teardowns, tsigSecret: string): Promise<GatewayLab> {
    const g = new GatewayLab(l)
    t.teardown(() => g.#killPrograms())
    const key = { name: 'lego', secret: tsigSecret }
    const config = writeKnotConfig({ dir: g.file('knot'), address: g.outside, ports: [53, 8053], key })
    const knot = g.#spawn(['knotd', '-c', config])
    await until('Knot has loaded the zone', WAIT_S, async () => {
      if (!/example\.com\.\] loaded/.test(knot.output)) throw new Error(knot.output)
      return true
    })
    await g.#startPebble()
    return g
  }

  /** The records of Knot's zone. */
  async zone(): Promise<string> {
    return (await run('knotc', ['-s', this.file('knot/knot.sock'), 'zone-read', 'example.com'])).stdout
  }

  async down(): Promise<void> {
    this.#killPrograms()
    await this.lab.down()
  }

  #killPrograms(): void {
    for (const { child } of this.#programs) child.kill('SIGKILL')
  }

  async startDaemon(host: LabHost): Promise<void> {
    const { PATH, HAPROXY3 } = process.env
    if (HAPROXY3 && host.name === this.hosts[2].name) process.env.PATH = `${HAPROXY3}/bin:${PATH}`
    await this.lab.startDaemon(host).finally(() => {
      process.env.PATH = PATH
    })
  }

  file(name: string): string {
    return join(this.lab.plan.dir, name)
  }

  /** The gateway's and the domains' lines of the daemons' logs, for a failed test. */
  logs(): string {
    const linesOf = (h: LabHost): string[] => readFileSync(h.log, 'utf8').split('\n')
    return this.hosts
      .flatMap((h) =>
        linesOf(h)
          .filter((l) => /gateway|domains|"error"|level=error/.test(l))
          .slice(-15)
          .map((l) => `${h.name} ${l.slice(0, 500)}`),
      )
      .join('\n')
  }

  /** Standard output of a `shoal` command on the first host. @throws if it fails */
  async shoal(...args: string[]): Promise<string> {
    const result = await shoal(this.hosts[0], ...args)
    if (result.status !== 0) throw new Error(`shoal ${args.join(' ')}: ${result.stderr}${result.stdout}`)
    return result.stdout.trim()
  }

  /** The flags of `gateway enable` for this lab's CA. */
  acmeFlags(port = 14000): string[] {
    const directory = `https://${this.outside}:${port}/dir`
    return ['--acme', directory, '--acme-ca', this.file('ca.crt'), '--resolver', `${this.outside}:8053`]
  }

  /** The end of `service create` for the application of gateway-programs.ts. */
  application(): string[] {
    return [
      ...['--health-cmd', 'wget -qO- http://127.0.0.1:3000/', '--health-interval', '1s', '--health-retries', '120'],
      ...['--update-monitor', '0s', '--stop-grace-period', '4s'],
      ...['--mount', 'type=bind,source=/,target=/host,readonly', this.image],
      ...['chroot', '/host', process.execPath, PROGRAMS, 'serve', '3000'],
    ]
  }

  /** Runs curl on the switch, with the URL's name resolved to the address. It trusts this lab's CAs. */
  curl(address: string, url: string, ...flags: string[]): Promise<Result> {
    const { hostname, protocol } = new URL(url)
    const resolve = `${hostname}:${protocol === 'https:' ? 443 : 80}:${address}`
    const all = [
      '-sS',
      '--noproxy',
      '*',
      '-m',
      '60',
      '--cacert',
      this.file('roots.pem'),
      '--resolve',
      resolve,
      ...flags,
      url,
    ]
    return run('nsenter', [`--net=${netnsPath(this.lab.plan.switchNetns)}`, 'curl', ...all])
  }

  trust(pem: string): void {
    writeFileSync(this.file('roots.pem'), `${pem}\n`, { flag: 'a' })
  }

  /** The serial number of the certificate that the host presents for the name. */
  async serial(host: LabHost, name: string): Promise<string> {
    const { stdout, stderr } = await this.curl(host.address, `https://${name}/.shoal/health`, '-w', '%{certs}')
    const serial = /^Serial Number:\s*([\da-f:]+)/im.exec(stdout)?.[1]
    if (!serial) throw new Error(`no certificate for ${name} on ${host.name}: ${stderr}`)
    return serial.replaceAll(':', '').toLowerCase()
  }

  async setAddress(name: string, address: string): Promise<void> {
    const type = address.includes(':') ? 'aaaa' : 'a'
    await this.#dns(`clear-${type}`, { host: name })
    if (address !== '') await this.#dns(`add-${type}`, { host: name, addresses: [address] })
  }

  /** How many certificates the CA has issued. */
  get issued(): number {
    return this.#pebble!.output.match(/Issued certificate serial/g)?.length ?? 0
  }

  get orders(): number {
    return this.#pebble!.output.match(/Added order/g)?.length ?? 0
  }

  get authorizations(): number {
    return this.#pebble!.output.match(/authorizations in the db/g)?.length ?? 0
  }

  async domain(name: string, host = this.hosts[0]): Promise<DomainJson | undefined> {
    return (await call<DomainJson[]>(host.socket, 'GET', '/shoal/domains')).find((d) => d.Name === name)
  }

  /** Waits until all gateways serve the name, with another certificate than `oldSerial`. Returns the serial number. */
  async served(name: string, oldSerial = ''): Promise<string> {
    const domain = await until(`all gateways serve ${name}`, WAIT_S, async () => {
      const found = await this.domain(name)
      if (found?.ServedBy.length === this.hosts.length && found.Certificate?.Serial !== oldSerial) return found
      throw new Error(JSON.stringify(found))
    })
    return domain.Certificate?.Serial ?? ''
  }

  /** Starts clients of all gateways. The function stops them. */
  async startLoad(name: string): Promise<() => Promise<LoadReport>> {
    const stop = this.file(`stop-${this.#programs.length}`)
    const addresses = this.hosts.map((h) => h.address)
    const load = await this.startProgram('load', name, this.file('roots.pem'), stop, ...addresses)
    return async () => {
      writeFileSync(stop, '')
      return JSON.parse(await until('the clients end', WAIT_S, async () => /^\{.*\}\n/m.exec(load.output)?.[0]))
    }
  }

  async startProgram(...args: string[]): Promise<Background> {
    const program = this.#spawn([process.execPath, PROGRAMS, ...args])
    await until(`${args[0]} starts`, WAIT_S, async () => {
      if (!program.output.includes('started')) throw new Error(program.output)
      return true
    })
    return program
  }

  #spawn(command: readonly string[], env: NodeJS.ProcessEnv = {}): Background {
    const args = [`--net=${netnsPath(this.lab.plan.switchNetns)}`, ...command]
    const child = spawn('nsenter', args, { env: { PATH: process.env.PATH, ...env } })
    const program = { child, output: '' }
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk: Buffer) => {
        program.output += chunk.toString()
      })
    this.#programs.push(program)
    return program
  }

  #dns(command: string, body: object): Promise<string> {
    const curl = ['curl', '-fsS', '--noproxy', '*', '-d', JSON.stringify(body), `http://127.0.0.1:8055/${command}`]
    return this.lab.inNetns(this.lab.plan.switchNetns, curl)
  }

  async #startCa(): Promise<void> {
    const unused = ['-http01', '-https01', '-tlsalpn01', '-defaultIPv4', '-defaultIPv6'].flatMap((flag) => [flag, ''])
    this.#spawn(['pebble-challtestsrv', ...unused, '-dns01', `${this.outside}:8053`, '-management', '127.0.0.1:8055'])
    await this.#startPebble()
    await until('its DNS server answers', WAIT_S, () => this.setAddress('example.com', '').then(() => true))
  }

  async #startPebble(): Promise<void> {
    const [certificate, privateKey, config] = ['ca.crt', 'ca.key', 'pebble.json'].map((name) => this.file(name))
    selfSigned(`IP:${this.outside}`, certificate!, privateKey!)
    const addresses = { listenAddress: `${this.outside}:14000`, managementListenAddress: `${this.outside}:15000` }
    writeFileSync(
      config!,
      JSON.stringify({ pebble: { ...addresses, certificate, privateKey, httpPort: 80, tlsPort: 443 } }),
    )
    // Each order needs a validation of its own, and a fifth of all nonces is rejected.
    const env = { PEBBLE_VA_NOSLEEP: '1', PEBBLE_AUTHZREUSE: '0', PEBBLE_WFE_NONCEREJECT: '20' }
    this.#pebble = this.#spawn(['pebble', '-config', config!, '-dnsserver', `${this.outside}:8053`], env)
    const root = ['curl', '-fsS', '--noproxy', '*', '--cacert', certificate!, `https://${this.outside}:15000/roots/0`]
    this.trust(await until('pebble answers', WAIT_S, () => this.lab.inNetns(this.lab.plan.switchNetns, root)))
  }
}

/** Writes a self-signed certificate and its key. */
export function selfSigned(altName: string, certFile: string, keyFile: string): void {
  const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', keyFile]
  const subject = ['-subj', `/CN=${certFile.split('/').at(-1)}`, '-addext', `subjectAltName=${altName}`]
  execFileSync('openssl', ['req', '-x509', ...key, ...subject, '-days', '90', '-out', certFile], { stdio: 'ignore' })
}
