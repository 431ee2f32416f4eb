import { once } from 'node:events'
import type { Server } from 'node:http'
import type { AccessState } from '#proto'
import { ShoalError, type Timer } from '../../common/index.js'
import type { ApiModules } from '../contract.js'

/** How often the listener is compared with the cluster's settings, and a failed one tried again, in ms. */
const RECONCILE_INTERVAL_MS = 500

type CreateServer = (tls: { readonly key: string; readonly cert: string; readonly ca: string }) => Server

/** Listens for users while this node is a manager of a cluster that has user access enabled. */
export class UserListener {
  #current: { readonly key: string; readonly server: Server; error: string } | null = null
  #timer: Timer | null = null
  #isBusy = false
  #report: Promise<void> | null = null

  constructor(
    private readonly modules: Pick<ApiModules, 'clock' | 'cluster' | 'facts' | 'logger'>,
    private readonly createServer: CreateServer,
  ) {}

  start(): void {
    this.#timer = this.modules.clock.every(RECONCILE_INTERVAL_MS, () => {
      if (this.#isBusy) return
      this.#isBusy = true
      void this.#reconcile()
        .catch((e: unknown) => this.modules.logger.debug('failed to update the user listener', { error: String(e) }))
        .finally(() => {
          this.#isBusy = false
        })
    })
  }

  stop(): void {
    this.#timer?.cancel()
    this.#timer = null
    this.#close()
  }

  async #reconcile(): Promise<void> {
    const { cluster, facts } = this.modules
    const access = cluster.nodeProxy() ? cluster.features().access : null
    const state = access?.directory.view().cluster()?.access
    if (!access || !state?.isEnabled || state.port === 0) return this.#close()
    const ownNames = [facts.name, cluster.state().nodeAddress]
    const key = JSON.stringify([state.caCert, state.port, state.names, ownNames])
    if (this.#current?.key !== key) {
      const certificate = await access.listenerCertificate(state, ownNames)
      this.#close()
      const server = this.createServer({ ...certificate, ca: state.caCert })
      // A failure to listen is reported below. A failure to accept one connection must not end the daemon.
      server.on('error', () => {})
      this.#current = { key, server, error: '' }
    }
    const error = await this.#listen(state)
    if (!this.#timer) return this.#close()
    // Without a quorum this waits, and the listener has to follow the settings meanwhile.
    this.#report ??= access
      .reportListener(state.generation, error)
      .catch(() => {}) // repeated at the next interval
      .finally(() => {
        this.#report = null
      })
  }

  /** Returns the error; empty if the server listens. */
  async #listen({ port }: AccessState): Promise<string> {
    const { logger } = this.modules
    const current = this.#current!
    if (current.server.listening) return ''
    try {
      await once(current.server.listen(port), 'listening')
      logger.info('API listens for users', { port })
      current.error = ''
    } catch (e) {
      const isInUse = (e as NodeJS.ErrnoException).code === 'EADDRINUSE'
      const error = isInUse ? `port ${port} is in use` : `port ${port}: ${ShoalError.from(e).message}`
      if (error !== current.error) logger.warn('failed to listen for users', { error })
      current.error = error
    }
    return current.error
  }

  /** Open connections stay: `Connections` closes those whose users are no longer admitted. */
  #close(): void {
    this.#current?.server.close()
    this.#current = null
  }
}
