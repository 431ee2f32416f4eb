// Clients write "not set" in several ways: they leave a value out, send an empty object, or send the default.
import {
  DNSConfig,
  EndpointSpec,
  Placement,
  ResourceRequirements,
  Resources,
  RestartPolicy,
  type TaskSpec,
} from '#proto'
import { NANOS_PER_MS } from '../objects/index.js'

/** The delay that Docker's clients show as default, in ms. */
export const DEFAULT_RESTART_DELAY_MS = 5_000
/** The engine's stop timeout for a task without a grace period, in ms. */
export const DEFAULT_STOP_GRACE_MS = 10_000

/** The specification with what is left out filled in, so that two with the same meaning are equal. Not for storing. */
export function withDefaults(spec: TaskSpec): TaskSpec {
  const { container } = spec
  const resources = spec.resources ?? ResourceRequirements.create()
  const restart = spec.restart ?? RestartPolicy.create()
  return {
    ...spec,
    container: container && {
      ...container,
      stopGracePeriod: container.stopGracePeriod ?? DEFAULT_STOP_GRACE_MS * NANOS_PER_MS,
      dnsConfig: container.dnsConfig ?? DNSConfig.create(),
    },
    resources: {
      ...resources,
      limits: resources.limits ?? Resources.create(),
      reservations: resources.reservations ?? Resources.create(),
    },
    restart: {
      ...restart,
      delay: restart.delay ?? DEFAULT_RESTART_DELAY_MS * NANOS_PER_MS,
      window: restart.window ?? 0,
    },
    placement: spec.placement ?? Placement.create(),
  }
}

/** The same for the ports and the endpoint mode. */
export const endpointWithDefaults = (spec: EndpointSpec | null): EndpointSpec => spec ?? EndpointSpec.create()
