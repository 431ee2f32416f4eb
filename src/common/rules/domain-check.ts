/** The request of `shoal.domain.check` that a node sends to one of its containers. */
export interface DomainCheckJson {
  readonly Port: number
  /** The path to request. If it is "", the node only connects. */
  readonly Path: string
  readonly Host: string
  readonly HTTPS: boolean
  readonly H2C: boolean
  /** Whether the result also describes the response, in `Page`. */
  readonly ReadsPage?: boolean
  /** Whether the request accepts HTML as a browser's does, and goes to an address that a gateway can reach. Since 0.10.0. */
  readonly AsVisitor?: boolean
  /** Whether the task gets `SLOW_REQUEST_TIMEOUT_MS` for its response. Since 0.10.0. */
  readonly WaitsLonger?: boolean
}
