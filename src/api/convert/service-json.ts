// A service's specification and its parts, as requests have them.

import type { ServiceModeJson, ServiceSpecJson } from '../../common/api/service-spec.js'
import type { Int64 } from '../../common/int64.js'

/** `T` in a request: at any depth, a field can be absent, and null unless it is a string. */
export type RequestJson<T> = T extends readonly (infer Element)[]
  ? RequestJson<Element>[]
  : T extends object
    ? string extends keyof T
      ? T
      : { [K in keyof T]?: RequestJson<T[K]> | (T[K] extends string | undefined ? never : null) }
    : T

/** The body of service create and update. Its counts are not yet validated. */
export type ServiceSpecBody = RequestJson<Omit<ServiceSpecJson, 'Mode'> & { Mode: ServiceModeJson<Int64> }>
