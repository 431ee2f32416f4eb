import type { ServiceSpec } from '#proto'
import type { StackScope } from './scope.js'

/** What the rules for the fields of a service are given. */
export interface ServiceContext {
  readonly scope: StackScope
  readonly spec: ServiceSpec
  readonly name: string
  /** Whether another service has no forbidden settings. */
  readonly isAllowed: (other: ServiceSpec) => boolean
}
