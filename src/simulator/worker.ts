import { generateKeyPairSync } from 'node:crypto'
import { rm } from 'node:fs/promises'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { ImageAnswer, NodeAvailability, NodeRole, NodeState, type SessionInfo, TunnelEndpoint } from '#proto'
import { type Clock, type Logger, type Rng, replaceFile } from '../common/index.js'
import { identitiesDir, readJson, type SimulatorSettings, type SimulatorStatus } from '../lab/simulator-files.js'
import type { CaClient, NodeIdentity } from '../manager/contract.js'
import { createAgent } from '../worker/agent/index.js'
import type { Agent, NodeEndpoints, TaskRecords } from '../worker/contract.js'
import { noContainers, SimulatedExecutor } from './executor.js'

const RETRY_MS = 1_000
const POLL_INTERVAL_MS = 20
/** The share of a certificate's validity after which it is renewed. */
const RENEW_AFTER = 0.7

/** Tasks end with the process, as in a power failure, so there is nothing to continue from disk. */
const NO_RECORDS: TaskRecords = {
  open: async () => [],
  add: async () => {},
  update: async () => {},
  delete: async () => {},
  close: async () => {},
  remove: async () => {},
}

export interface WorkerModules {
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly ca: CaClient
  readonly throttle: () => Promise<void>
  readonly settings: () => SimulatorSettings
}

/** A node with its own certificate and the daemon's agent, and an executor that runs no containers. */
export class SimulatedWorker {
  readonly #file: string
  readonly #executor: SimulatedExecutor
  #identity: NodeIdentity | null
  #agent: Agent | null = null
  #lastInfo: SessionInfo | null = null
  #sessions = 0
  #needsCertificate = false
  #isRenewing = false
  #isStopped = false

  constructor(
    private readonly name: string,
    dir: string,
    private readonly modules: WorkerModules,
  ) {
    this.#file = join(identitiesDir(dir), name)
    this.#identity = readJson<NodeIdentity>(this.#file)
    const { address, engineVersion } = modules.settings()
    const node = { hostname: name, address, engineVersion, ca: () => this.#identity!.ca }
    this.#executor = new SimulatedExecutor(node, modules.clock)
  }

  get status(): SimulatorStatus {
    const isReady = this.#agent?.connected && this.#lastInfo?.node?.status?.state === NodeState.NODE_READY
    const { running, taskStarts } = this.#executor
    return { workers: 1, ready: isReady ? 1 : 0, tasks: running.size, taskStarts, sessions: this.#sessions }
  }

  /**
   * Joins the swarm unless it has before, and starts the agent. It keeps trying until it is stopped. Like `swarm join`, a
   * join ends with the first session.
   */
  async start(): Promise<void> {
    const { clock, rng, logger, throttle } = this.modules
    const isNew = this.#identity === null
    if (isNew) await this.#join()
    if (!this.#identity || this.#isStopped) return
    this.#agent = createAgent(
      { dir: '', scratchDir: '', nodeId: this.#identity.nodeId },
      {
        clock,
        rng,
        logger,
        executor: this.#executor,
        records: NO_RECORDS,
        throttle,
        endpoints: endpoints(this.name),
        identity: () => this.#identity!,
        managers: () => this.#managers(),
        lastClusterSize: () => (isNew ? 0 : this.modules.settings().count),
        onSession: (info) => this.#onSession(info),
        onRemoved: () => {
          this.#executor.running.clear()
          void rm(this.#file, { force: true })
        },
      },
    )
    await this.#agent.start()
    while (isNew && !this.#agent.connected && !this.#isStopped) await clock.sleep(POLL_INTERVAL_MS)
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#agent?.stop()
  }

  /** Renews the certificate if the managers have asked for that, or if it is old. To be called regularly. */
  async renewIfDue(): Promise<void> {
    const { clock, logger, ca } = this.modules
    const identity = this.#identity
    if (!identity || !this.#agent?.connected || this.#isRenewing) return
    const dueMs = identity.validFromMs + RENEW_AFTER * (identity.expiresAtMs - identity.validFromMs)
    if (!this.#needsCertificate && clock.now() < dueMs) return
    this.#isRenewing = true
    try {
      await this.#save(await ca.renew({ remotes: this.#managers(), identity }))
      this.#needsCertificate = false
      this.#agent.reconnect()
    } catch (error) {
      logger.warn('failed to renew node certificate; retrying', { error: String(error) })
      await clock.sleep(RETRY_MS)
    }
    this.#isRenewing = false
  }

  /** The managers in an order of this worker's, so that first sessions are spread. */
  #managers(): string[] {
    const all = this.#lastInfo?.managers.map((m) => m.address) ?? this.modules.settings().managers
    const first = Number(this.name.replace(/\D/g, '')) % all.length
    return [...all.slice(first), ...all.slice(0, first)]
  }

  async #join(): Promise<void> {
    const { clock, logger, ca, settings } = this.modules
    // With one key for all attempts, a lost response does not leave a second node.
    const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    const key = privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()
    for (let attempt = 0; !this.#isStopped; attempt++) {
      const managers = this.#managers()
      const remote = managers[attempt % managers.length]!
      try {
        const { token } = settings()
        return await this.#save(await ca.join({ remote, token, availability: NodeAvailability.ACTIVE, key }))
      } catch (error) {
        logger.warn('failed to join the swarm; retrying', { manager: remote, error: String(error) })
        await clock.sleep(RETRY_MS)
      }
    }
  }

  async #save(identity: NodeIdentity): Promise<void> {
    await replaceFile(this.#file, JSON.stringify(identity))
    this.#identity = identity
  }

  #onSession(info: SessionInfo): void {
    const before = this.#lastInfo
    this.#lastInfo = info
    if (info.sessionId !== before?.sessionId) this.#sessions++
    if (info.node?.spec?.desiredRole === NodeRole.MANAGER)
      this.modules.logger.warn('a simulated worker cannot be a manager: demote it')
    else if (before?.certificateEpoch && info.certificateEpoch > before.certificateEpoch) this.#needsCertificate = true
  }
}

/** The node has no images, and answers each Engine API request about its tasks with an error that says why. */
const endpoints = (hostname: string): NodeEndpoints => ({
  image: async ({ query }) => ImageAnswer.create({ query }),
  accept(endpoint, connection) {
    connection.on('error', () => {}) // the caller sees it too
    if (endpoint !== TunnelEndpoint.ENDPOINT_TASKS) return void connection.destroy()
    createServer((_, response) => {
      response.writeHead(501, { 'Content-Type': 'application/json', Connection: 'close' })
      response.end(JSON.stringify({ message: noContainers(hostname) }))
    }).emit('connection', connection)
  },
})
