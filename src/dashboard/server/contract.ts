import type { EngineClient } from '../../common/api/engine-client.js'
import type { Clock } from '../../common/clock.js'
import type { LabView } from '../protocol.js'

/** The lab that the engine is a host of. */
export interface LabControl {
  view(): LabView
  /** Calls the listener when the lab may have changed, also by other processes. Returns the function that ends this. */
  watch(listener: () => void): () => void
  /** The addresses of the managers that can answer and that reach most of the others. */
  managers(): readonly string[]
  setPower(host: string, isOn: boolean): Promise<void>
  /** Without `to`, between `from` and all other hosts. */
  partition(from: string, to?: string): Promise<void>
  heal(): Promise<void>
}

export interface DashboardOptions {
  /** 0 for any free port. */
  readonly port: number
  readonly isReadOnly: boolean
  /** The engine's address or the context's name, for display. */
  readonly engineName: string
  /** The directory with the page's files. By default that of this build. */
  readonly pageDir?: string
}

export interface DashboardModules {
  readonly engine: EngineClient
  /** `connect` returns the client for one of the lab's managers. */
  readonly lab?: { readonly control: LabControl; readonly connect: (address: string) => EngineClient }
  /** By default the host's. */
  readonly clock?: Clock
}

/** A running server. */
export interface Dashboard {
  /** The link, with the token. */
  readonly url: string
  /** The user of the context; "" without one. */
  readonly userName: string
  /** Closes all connections, and ends the shells of open terminals. */
  close(): Promise<void>
}
