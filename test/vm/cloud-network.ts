import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { netnsPath } from '../../src/lab/kernel.js'
import { selfSigned } from '../integration/gateway-lab.js'
import { requireProgram } from '../support/skip.js'
import { make } from './machine.js'
import { addVeth } from './uml.js'

export const ROUTER_NETNS = 'vm-cloud-router'
export const LAPTOP_NETNS = 'vm-cloud-laptop'
/** The router's address for DNS, apt, ACME, NFS and the webhook. */
export const SERVICES = '203.0.113.1'
/** The README's domain. */
export const DOMAIN = 'shop.example.com'
/** The host name in the README's webhook URL. */
export const WEBHOOK_HOST = 'ntfy.example.com'

/** A request that the webhook has received. */
export interface WebhookMessage {
  readonly path: string
  readonly title: string
  readonly body: string
}

/** The hosts, with the names and public addresses that the README uses. */
export const HOSTS = ['bookworm', 'trixie', 'bookworm'].map((suite, i) => ({
  name: `m${i + 1}`,
  suite,
  publicAddress: `192.0.2.${11 + i}`,
  privateAddress: `172.31.${i + 1}.11`,
  gateway: `172.31.${i + 1}.1`,
}))
export type CloudHost = (typeof HOSTS)[number]

const forHosts = (line: (host: CloudHost) => string): string => HOSTS.map(line).join('\n')

/** 1:1 NAT, and a security group with SSH, HTTP, HTTPS and the ports that the manual lists for the WireGuard data path. */
const RULESET = `table ip cloud {
  chain to_private {
    ${forHosts((host) => `ip daddr ${host.publicAddress} dnat to ${host.privateAddress}`)}
  }
  chain prerouting { type nat hook prerouting priority -100; jump to_private; }
  chain output { type nat hook output priority -100; jump to_private; }
  chain postrouting {
    type nat hook postrouting priority 100;
    ${forHosts((host) => `ip saddr ${host.privateAddress} snat to ${host.publicAddress}`)}
  }
  chain forward {
    type filter hook forward priority 0; policy drop;
    ct state established,related accept
    ct status dnat tcp dport { 22, 80, 443 } accept
    ct status dnat iifname != "laptop" tcp dport { 2377, 7946 } accept
    ct status dnat iifname != "laptop" udp dport { 4790, 7946 } accept
  }
}
`

/**
 * The network between a laptop and rented servers. Each host has a device of its name in the router's namespace, and
 * reaches the others only at their public addresses. There is no route to any other network.
 */
export class CloudNetwork {
  readonly #servers: ChildProcess[] = []
  /** The directory that all hosts mount as /mnt/backups. */
  readonly backups: string
  /** The file with the webhook's self-signed certificate, which the hosts have to trust. */
  readonly webhookCertificate: string

  /**
   * @param dir receives the servers' files and logs, and `acme.crt`, the certificate of the ACME server
   * @param isUml whether the hosts run User-Mode Linux, which has no NFS client and mounts `backups` by hostfs
   */
  constructor(
    private readonly dir: string,
    readonly isUml: boolean,
  ) {
    this.backups = join(dir, 'backups')
    this.webhookCertificate = join(dir, 'webhook.crt')
  }

  async start(): Promise<void> {
    this.stop()
    createNamespaces(this.isUml)
    await this.#startApt()
    this.#startAcme()
    this.#startWebhook()
    mkdirSync(this.backups)
    if (!this.isUml) this.#startNfs()
  }

  stop(): void {
    for (const server of this.#servers.splice(0)) server.kill('SIGKILL')
    for (const name of [ROUTER_NETNS, LAPTOP_NETNS])
      if (existsSync(netnsPath(name))) execFileSync('ip', ['netns', 'delete', name])
  }

  /** The requests that the webhook has received, in their order. */
  webhookMessages(): WebhookMessage[] {
    const lines = readFileSync(join(this.dir, 'node.log'), 'utf8').split('\n')
    return lines.slice(0, -1).map((line) => JSON.parse(line))
  }

  async #startApt(): Promise<void> {
    const root = join(this.dir, 'apt')
    mkdirSync(root)
    for (const suite of new Set(HOSTS.map((host) => host.suite)))
      symlinkSync(await make('apt-source.sh', suite), join(root, suite))
    this.#serve('busybox', 'httpd', '-f', '-p', `${SERVICES}:80`, '-h', root)
  }

  /** Starts Pebble, and a DNS server that takes its records by HTTP on port 8055. */
  #startAcme(): void {
    const unused = ['-http01', '-https01', '-tlsalpn01', '-defaultIPv4', '-defaultIPv6'].flatMap((flag) => [flag, ''])
    this.#serve('pebble-challtestsrv', ...unused, '-dns01', `${SERVICES}:53`, '-management', `${SERVICES}:8055`)
    const pebble = {
      listenAddress: `${SERVICES}:14000`,
      managementListenAddress: `${SERVICES}:15000`,
      certificate: join(this.dir, 'acme.crt'),
      privateKey: join(this.dir, 'acme.key'),
      httpPort: 80,
      tlsPort: 443,
    }
    selfSigned(`IP:${SERVICES}`, pebble.certificate, pebble.privateKey)
    const config = join(this.dir, 'pebble.json')
    writeFileSync(config, JSON.stringify({ pebble }))
    this.#serve('pebble', '-config', config, '-dnsserver', `${SERVICES}:53`)
  }

  #startWebhook(): void {
    const key = join(this.dir, 'webhook.key')
    selfSigned(`DNS:${WEBHOOK_HOST}`, this.webhookCertificate, key)
    this.#serve('node', 'build/test/vm/webhook-server.js', SERVICES, this.webhookCertificate, key)
  }

  /** Exports `backups` as /backups. */
  #startNfs(): void {
    const config = join(this.dir, 'ganesha.conf')
    writeFileSync(
      config,
      `NFS_CORE_PARAM { Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false; }
NFSV4 { Graceless = true; Only_Numeric_Owners = true; RecoveryRoot = "${this.dir}"; }
NFS_KRB5 { Active_krb5 = false; }
EXPORT { Export_Id = 1; Path = "${this.backups}"; Pseudo = /backups; Access_Type = RW; Squash = None; SecType = sys; FSAL { Name = VFS; } }
`,
    )
    this.#serve('ganesha.nfsd', '-F', '-f', config, '-L', 'STDERR', '-p', join(this.dir, 'ganesha.pid'))
  }

  /** Starts a server on the router. It ends with this process. */
  #serve(program: string, ...args: string[]): void {
    const command = ['setpriv', '--pdeathsig', 'KILL', requireProgram(program), ...args]
    const log = openSync(join(this.dir, `${program}.log`), 'w')
    // Ganesha would otherwise register on this machine's system bus.
    const env = { PATH: process.env.PATH, PEBBLE_VA_NOSLEEP: '1', DBUS_SYSTEM_BUS_ADDRESS: 'disabled:' }
    this.#servers.push(
      spawn('nsenter', [`--net=${netnsPath(ROUTER_NETNS)}`, ...command], { env, stdio: ['ignore', log, log] }),
    )
    closeSync(log)
  }
}

function createNamespaces(isUml: boolean): void {
  const shell = (netns: string, script: string): void =>
    void execFileSync('nsenter', [`--net=${netnsPath(netns)}`, 'sh', '-ec', script])
  for (const name of [ROUTER_NETNS, LAPTOP_NETNS]) execFileSync('ip', ['netns', 'add', name])
  shell(
    ROUTER_NETNS,
    `echo 1 >/proc/sys/net/ipv4/ip_forward
    ip link set lo up
    ip address add ${SERVICES}/32 dev lo
    ip link add laptop up type veth peer eth0 netns ${LAPTOP_NETNS}
    ip address add 198.51.100.1/24 dev laptop
    nft '${RULESET}'`,
  )
  for (const { name, gateway, publicAddress } of HOSTS)
    shell(
      ROUTER_NETNS,
      `${isUml ? addVeth(name) : `ip tuntap add ${name} mode tap`}
      ip link set ${name} up
      ip address add ${gateway}/24 dev ${name}
      ip route add ${publicAddress} dev ${name} src ${SERVICES}`,
    )
  shell(
    LAPTOP_NETNS,
    `ip link set lo up
    ip link set eth0 up
    ip address add 198.51.100.2/24 dev eth0
    ip route add default via 198.51.100.1`,
  )
}
