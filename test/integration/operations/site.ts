import { X509Certificate } from 'node:crypto'
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { configFile } from '../../../src/lab/host-settings.js'
import { shoal as runShoal, savedKey, succeeds } from '../backup-kit.js'
import { enableClockJumps } from '../clock-jump.js'
import { GatewayLab, selfSigned } from '../gateway-lab.js'
import { startWebhook, type Teardowns, type Webhook } from '../monitoring.js'
import { type Lab, type LabHost, swarm, until } from '../support.js'
import type { Received } from './alert-checks.js'
import type { Endpoint } from './client.js'
import type { Declared, Release } from './cluster-state.js'
import { mountTmpfs } from './disk.js'
import { pushImages } from './image.js'
import type { JournalEntry, Notification, Volume } from './observations.js'
import { DOMAINS, MESH_PORT, STACK, type StackOptions, stackFile } from './stack.js'

const GATEWAYS = ['m1', 'w1']
const MESH_HOST = 'm2'
/** No client uses these, so they can leave the cluster. */
export const REPLACEABLE_HOSTS = ['m3', 'w2']
const FIRST_RELEASE: Release = { version: 1, revision: 1, replicas: 3 }

/** A company's cluster with its application, and the CA, backup target and alert receiver around it. */
export class Site {
  readonly endpoints: readonly Endpoint[]
  readonly targetDir: string
  /** The key of the backup target. */
  key = ''
  #repository = ''
  readonly #journalDir: string

  private constructor(
    readonly lab: Lab,
    readonly ca: GatewayLab,
    private readonly webhook: Webhook,
  ) {
    this.targetDir = join(lab.plan.dir, 'target')
    this.#journalDir = join(lab.plan.dir, 'journal')
    const viaGateways = (volume: Volume): Endpoint[] =>
      GATEWAYS.map((host) => ({
        name: `${DOMAINS[volume]} at ${host}`,
        volume,
        address: lab.host(host).address,
        port: 443,
        domain: DOMAINS[volume],
      }))
    const { address } = lab.host(MESH_HOST)
    const viaMesh: Endpoint = { name: `port ${MESH_PORT} of ${MESH_HOST}`, volume: 'db', address, port: MESH_PORT }
    this.endpoints = [...viaGateways('db'), ...viaGateways('files'), viaMesh]
  }

  /** Makes the lab's hosts a swarm that runs nothing yet. Each has a clock of its own, and the packages' settings. */
  static async create(lab: Lab, teardowns: Teardowns): Promise<Site> {
    enableClockJumps(lab)
    const reinstall = async (host: LabHost): Promise<void> => {
      await lab.kill(host)
      writeFileSync(configFile(host), readFileSync('packaging/daemon.json'))
      await lab.start(host)
    }
    await Promise.all(lab.plan.hosts.map(reinstall))
    await swarm(lab, undefined, {})
    const ca = await GatewayLab.on(lab, teardowns)
    const site = new Site(lab, ca, await startWebhook(teardowns, lab))
    site.#repository = await pushImages(lab, lab.host('m1'))
    return site
  }

  /** Deploys the application with its domains, backups and alerts. */
  async deploy(): Promise<Declared> {
    const { lab, ca, webhook } = this
    const shoal = (args: readonly string[], input = ''): Promise<string> => succeeds(lab.host('m1'), args, input)
    mountTmpfs(this.targetDir)
    mkdirSync(this.#journalDir)
    chmodSync(this.#journalDir, 0o777)
    await ca.setAddress(DOMAINS.db, lab.host(GATEWAYS[0]!).address)
    for (const host of GATEWAYS) await shoal(['node', 'update', '--label-add', 'edge=true', host])
    await shoal(['gateway', 'enable', '--constraint', 'node.labels.edge==true', ...ca.acmeFlags()])
    await shoal(['access', 'enable', '--name', lab.host('m1').address])
    await shoal([
      'alert',
      'add',
      'ops',
      '--webhook',
      `${webhook.url}/alerts`,
      '--heartbeat',
      `${webhook.url}/heartbeat`,
    ])
    this.key = savedKey(await runShoal(lab.host('m1'), ['backup', 'target', 'add', 'main', this.targetDir]))
    const [token, { pem, serial }] = ['first', this.newCertificate()]
    await shoal(['secret', 'create', 'token', '-'], token)
    await shoal(['secret', 'create', 'tls', '-'], pem)
    await shoal(['stack', 'deploy', '--compose-file', '-', STACK], this.stackFile(FIRST_RELEASE))
    await until('the CA has issued a certificate', 120, async () => (await ca.domain(DOMAINS.db))?.Certificate)
    const roles = Object.fromEntries(lab.plan.hosts.map((h) => [h.name, h.role === 'manager' ? h.role : 'worker']))
    return {
      release: FIRST_RELEASE,
      requested: FIRST_RELEASE,
      token,
      serial,
      roles: roles as Declared['roles'],
      users: {},
    }
  }

  get image(): string {
    return `${this.#repository}:1`
  }

  stackFile(options: Omit<StackOptions, 'repository' | 'journalDir'>): string {
    return stackFile({ ...options, repository: this.#repository, journalDir: this.#journalDir })
  }

  /** A certificate for the uploads' domain that the clients trust, with its key. */
  newCertificate(): { readonly pem: string; readonly serial: string } {
    const [certFile, keyFile] = [this.ca.file(`files-${Date.now()}.crt`), this.ca.file('files.key')]
    selfSigned(`DNS:${DOMAINS.files}`, certFile, keyFile)
    const certificate = readFileSync(certFile, 'utf8')
    this.ca.trust(certificate)
    return { pem: certificate + readFileSync(keyFile, 'utf8'), serial: new X509Certificate(certificate).serialNumber }
  }

  received(): Received {
    const alertsIn = (body: string): Notification[] => (JSON.parse(body) as { alerts: Notification[] }).alerts
    return {
      notifications: this.webhook
        .requests('/alerts')
        .flatMap(({ atMs, body }) => alertsIn(body).map((alert) => ({ ...alert, atMs }))),
      heartbeatsMs: this.webhook.requests('/heartbeat').map(({ atMs }) => atMs),
    }
  }

  /** The writes of the volume's tasks, in their order (image/with-journal). */
  journal(volume: Volume): JournalEntry[] {
    const file = join(this.#journalDir, volume)
    const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : []
    return lines
      .map((line) => line.split(' '))
      .map(([id, seconds]) => ({ container: id!, atMs: Number(seconds) * 1000 }))
  }
}
