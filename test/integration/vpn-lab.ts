// A manager and two workers whose cluster runs over a VPN with MTU 1280, as Tailscale has.
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { netnsPath } from '../../src/lab/kernel.js'
import { loadNetNative } from '../../src/overlay/native.js'
import { requireProgram } from '../support/skip.js'
import { call, type Lab, type LabHost, lab, ok, running, until, webImage } from './support.js'
import { shoal } from './updates.js'

export const WAIT_S = 120
export const LARGE_BYTES = 2 << 20
const DOMAIN = 'web.example.com'
const VPN_PORT = 41641
/** The CGI program answers with the request's body. */
const SERVER = `
printf '#!/bin/sh\\nhead -c $CONTENT_LENGTH >/tmp/$$; printf "Content-Type: text/plain\\\\r\\\\n\\\\r\\\\n"; cat /tmp/$$' >/var/www/cgi-bin/echo
chmod +x /var/www/cgi-bin/echo; head -c ${LARGE_BYTES} /dev/zero >/var/www/large; exec httpd -f -p 80 -h /var/www`

export interface ProblemJson {
  readonly Kind: string
  readonly Subject: { readonly Name: string }
  readonly Cause: string
  readonly Remedy: string
}

export class VpnLab {
  readonly hosts: readonly [LabHost, LabHost, LabHost]
  image = ''
  readonly #tunnels = new Map<string, ChildProcess>()
  readonly #keys: readonly string[]

  private constructor(readonly lab: Lab) {
    this.hosts = lab.plan.hosts as [LabHost, LabHost, LabHost]
    this.#keys = this.hosts.map(() => execFileSync('wg', ['genkey'], { encoding: 'utf8' }).trim())
  }

  /** The service `web` runs on both workers, with port 8080 and a domain. `client` is on its network, on the manager. */
  static async up(name: string, subnet: string): Promise<VpnLab> {
    for (const program of ['wg', 'wireguard-go', 'haproxy', 'curl']) requireProgram(program)
    const v = new VpnLab(await lab(name, subnet, 1, 2))
    try {
      await Promise.all(v.hosts.map((host) => v.startVpn(host)))
      await v.#deploy()
      return v
    } catch (e) {
      await v.down()
      throw e
    }
  }

  async down(): Promise<void> {
    await Promise.all(this.hosts.map((host) => this.stopVpn(host)))
    await this.lab.down()
  }

  /** wireguard-go has one directory of sockets for all namespaces, so the names differ. */
  device(host: LabHost): string {
    return `${this.lab.plan.name}-${host.name}`
  }

  /** The VPN routes 100.64.N.0/24 to the Nth host. */
  address(host: LabHost, last = 1): string {
    return `100.64.${this.hosts.findIndex((h) => h.name === host.name) + 1}.${last}`
  }

  async startVpn(host: LabHost, last = 1): Promise<void> {
    const dev = this.device(host)
    const args = [`--net=${netnsPath(host.netns)}`, 'wireguard-go', '--foreground', dev]
    const env = { PATH: process.env.PATH, WG_I_PREFER_BUGGY_USERSPACE_TO_POLISHED_KMOD: '1' }
    this.#tunnels.set(host.name, spawn('nsenter', args, { stdio: 'ignore', env }))
    const sections = this.hosts.map((peer, i) => {
      if (peer.name === host.name) return `[Interface]\nPrivateKey = ${this.#keys[i]}\nListenPort = ${VPN_PORT}\n`
      const key = execFileSync('wg', ['pubkey'], { input: this.#keys[i], encoding: 'utf8' })
      return `[Peer]\nPublicKey = ${key}AllowedIPs = ${this.address(peer, 0)}/24\nEndpoint = ${peer.address}:${VPN_PORT}\n`
    })
    const file = join(this.lab.plan.dir, `${dev}.conf`)
    writeFileSync(file, sections.join('\n'), { mode: 0o600 })
    await until(`${dev} exists`, WAIT_S, () =>
      this.lab.inNetns(host.netns, ['wg', 'setconf', dev, file]).then(() => true),
    )
    await this.ip(host, `link set ${dev} mtu 1280 up`)
    await this.setAddress(host, last)
  }

  async stopVpn(host: LabHost): Promise<void> {
    const child = this.#tunnels.get(host.name)
    this.#tunnels.delete(host.name)
    if (child?.kill('SIGKILL')) await once(child, 'exit')
    rmSync(`/var/run/wireguard/${this.device(host)}.sock`, { force: true })
  }

  async setAddress(host: LabHost, last: number): Promise<void> {
    const dev = this.device(host)
    await this.ip(host, `-4 address flush dev ${dev}`)
    await this.ip(host, `address add ${this.address(host, last)}/32 dev ${dev}`)
    await this.ip(host, `route replace 100.64.0.0/16 dev ${dev}`)
  }

  ip(host: LabHost, command: string): Promise<string> {
    return this.lab.inNetns(host.netns, ['ip', ...command.split(' ')])
  }

  /** Has a firewall on the host drop arriving packets. The function removes it. */
  async block(host: LabHost, match: string): Promise<() => Promise<string>> {
    const nft = (text: string): Promise<string> => loadNetNative().netNft(netnsPath(host.netns), text)
    await nft(`table inet blocked {\nchain c {\ntype filter hook prerouting priority -500;\n${match} drop\n}\n}`)
    return () => nft('delete table inet blocked')
  }

  /** Standard output of a `shoal` command. @throws if it fails */
  async shoal(host: LabHost, ...args: string[]): Promise<string> {
    const result = await shoal(host, ...args)
    if (result.status !== 0) throw new Error(`shoal ${args.join(' ')}: ${result.stderr}${result.stdout}`)
    return result.stdout.trim()
  }

  async problems(host = this.hosts[0]): Promise<ProblemJson[]> {
    return (await call<{ Problems: ProblemJson[] }>(host.socket, 'GET', '/shoal/status')).Problems
  }

  /** Waits until the problems of this kind, each as "SUBJECT: CAUSE; REMEDY", match. */
  async untilProblems(kind: string, expected: RegExp, host = this.hosts[0]): Promise<void> {
    await until(`${kind} matches ${expected}`, WAIT_S, async () => {
      const all = await this.problems(host)
      const lines = all.filter((p) => p.Kind === kind).map((p) => `${p.Subject.Name}: ${p.Cause}; ${p.Remedy}`)
      if (!expected.test(lines.join('\n'))) throw new Error(JSON.stringify(all))
      return true
    })
  }

  /** Waits until the node advertises this address. */
  async untilAddress(host: LabHost, address: string): Promise<void> {
    await until(`${host.name} is at ${address}`, WAIT_S, async () => {
      const { Swarm } = await call<{ Swarm: { NodeAddr: string } }>(host.socket, 'GET', '/info')
      return Swarm.NodeAddr === address
    })
  }

  /** Whether a large body comes back whole, when a client beside the hosts sends it to this port of a host. */
  async echoes(host: LabHost, port: number): Promise<boolean> {
    const [sent, received] = ['sent', 'received'].map((name) => join(this.lab.plan.dir, name)) as [string, string]
    const body = '0123456789abcdef'.repeat(LARGE_BYTES / 16)
    writeFileSync(sent, body)
    const curl = ['curl', '-fsS', '--noproxy', '*', '-m', '20', '--connect-timeout', '2', '-o', received]
    const request = ['-H', `Host: ${DOMAIN}`, '-H', 'Expect:', '--data-binary', `@${sent}`]
    const url = `http://${host.address}:${port}/cgi-bin/echo`
    await this.lab.inNetns(this.lab.plan.switchNetns, [...curl, ...request, url])
    return readFileSync(received, 'utf8') === body
  }

  /** How many bytes the container on the manager gets of the large file, from each task. */
  async downloads(): Promise<number[]> {
    const addresses = `nslookup -type=a tasks.web. | awk '/^Address/ && !/127.0.0/ { print $2 }'`
    const script = `for a in $(${addresses}); do timeout 10 wget -qO- http://$a/large | wc -c; done`
    return (await ok(this.hosts[0], 'exec', 'client', 'sh', '-c', script)).split('\n').map(Number)
  }

  /** Waits until large transfers work by the overlay network, and by the routing mesh and the gateway. */
  async untilTransfers(): Promise<void> {
    await until('both tasks send a large file', WAIT_S, async () => {
      const sizes = await this.downloads()
      if (sizes.join() !== [LARGE_BYTES, LARGE_BYTES].join()) throw new Error(`they sent ${sizes}`)
      return true
    })
    const ports = [...this.hosts.map((host) => [host, 8080] as const), [this.hosts[0], 80] as const]
    for (const [host, port] of ports)
      await until(
        `${host.name}:${port} answers`,
        WAIT_S,
        async () => (await this.echoes(host, port)) && this.echoes(host, port),
      )
  }

  /** The warnings and errors of the daemons, for a failed test. */
  logs(): string {
    const linesOf = (h: LabHost): string[] => readFileSync(h.log, 'utf8').split('\n')
    const last = (h: LabHost): string[] =>
      linesOf(h)
        .filter((l) => /warn|error|probes/.test(l))
        .slice(-12)
    return this.hosts.flatMap((h) => last(h).map((l) => `${h.name} ${l.slice(0, 400)}`)).join('\n')
  }

  async #deploy(): Promise<void> {
    const [m1, ...workers] = this.hosts
    await ok(m1, 'swarm', 'init', '--advertise-addr', this.device(m1))
    const token = await ok(m1, 'swarm', 'join-token', '-q', 'worker')
    for (const w of workers)
      await ok(w, 'swarm', 'join', '--advertise-addr', this.device(w), '--token', token, `${this.address(m1)}:2377`)
    this.image = await webImage(this.lab, m1)
    await ok(m1, 'network', 'create', '-d', 'overlay', '--attachable', 'front')
    await this.shoal(m1, 'gateway', 'enable')
    const where = ['--mode', 'global', '--constraint', 'node.role==worker', '--network', 'front', '-p', '8080:80']
    const domain = ['--label', `shoal.domain=${DOMAIN}`, '--label', 'shoal.domain.tls=none']
    const program = ['--stop-signal', 'KILL', this.image, 'sh', '-c', SERVER]
    await ok(m1, 'service', 'create', '-d', '--name', 'web', ...where, ...domain, ...program)
    await ok(m1, 'run', '-d', '--name', 'client', '--network', 'front', '--stop-signal', 'KILL', this.image)
    await running(m1, 'web', 2, WAIT_S)
  }
}
