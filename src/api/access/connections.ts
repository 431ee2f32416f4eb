import type { Server, Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { type User, UserRole } from '#proto'
import type { Timer } from '../../common/index.js'
import { keyFingerprint } from '../../common/key-fingerprint.js'
import { matchesAnyStack } from '../../common/rules/stack-pattern.js'
import type { Credential } from '../../manager/index.js'
import type { ApiModules } from '../contract.js'
import { reportInterruption } from '../interruption.js'

/** How often the users of open connections are checked, in ms. */
const CHECK_INTERVAL_MS = 200

/** Knows which connections have restricted rights, and closes those whose user has lost rights. */
export class Connections {
  readonly #credentials = new WeakMap<Socket, Credential | 'discovery'>()
  /** The connections that were admitted, with their user as of each request that had more rights. */
  readonly #admitted = new Map<Socket, { readonly credential: Credential; readonly users: User[] }>()
  #timer: Timer | null = null

  constructor(private readonly modules: Pick<ApiModules, 'clock' | 'cluster' | 'logger'>) {}

  /** Null for a connection with all rights. */
  credentialOf(socket: Socket): Credential | 'discovery' | null {
    return this.#credentials.get(socket) ?? null
  }

  /** Each connection of this TLS server is the user whose key its certificate has. */
  acceptUsers(server: Server): void {
    server.prependListener('secureConnection', (socket: TLSSocket) => {
      const key = socket.getPeerX509Certificate()?.publicKey
      this.#credentials.set(socket, { kind: 'certificate', fingerprint: key ? keyFingerprint(key) : '' })
    })
  }

  acceptDiscovery(server: Server): void {
    server.prependListener('connection', (socket: Socket) => this.#credentials.set(socket, 'discovery'))
  }

  /** From now on, the connection has only this user's rights. */
  bind(socket: Socket, name: string): void {
    this.#credentials.set(socket, { kind: 'name', name })
  }

  /** Closes the connection when the user is no longer admitted, or has lost one of these rights. */
  watch(socket: Socket, credential: Credential, user: User): void {
    const users = this.#admitted.get(socket)?.users
    if (users && !users.some((earlier) => hasRightsOf(earlier, user))) users.push(user)
    if (users || socket.destroyed) return
    this.#admitted.set(socket, { credential, users: [user] })
    this.#timer ??= this.modules.clock.every(CHECK_INTERVAL_MS, () => this.#checkAll())
    socket.once('close', () => {
      this.#admitted.delete(socket)
      if (this.#admitted.size > 0) return
      this.#timer?.cancel()
      this.#timer = null
    })
  }

  #checkAll(): void {
    const { cluster, logger } = this.modules
    const directory = cluster.nodeProxy() ? cluster.features().access.directory : null
    for (const [socket, { credential, users }] of this.#admitted) {
      const now = directory?.check(credential) ?? new Error('this node is no longer a manager')
      if (!(now instanceof Error) && users.every((earlier) => hasRightsOf(now, earlier))) continue
      const reason = now instanceof Error ? now.message : 'the user has lost rights'
      logger.info('closing the connection of a user', { user: users[0]!.name, reason })
      reportInterruption(socket, reason)
      socket.destroy()
    }
  }
}

const hasRightsOf = (user: User, other: User): boolean =>
  user.name === other.name &&
  user.createdMs === other.createdMs &&
  user.role >= other.role &&
  (user.role === UserRole.ADMIN || other.stacks.every((stack) => matchesAnyStack(user.stacks, stack)))
