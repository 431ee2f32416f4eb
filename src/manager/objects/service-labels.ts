import type { ServiceSpec } from '#proto'
import type { ServiceLabels } from '../../common/rules/label-gates.js'

/** Returns the labels of a service, its containers and its mounts, as the table of label gates reads them. */
export function serviceLabelsOf(spec: Pick<ServiceSpec, 'annotations' | 'task'> | null): ServiceLabels {
  const container = spec?.task?.container
  return {
    hasComposeOptions: Boolean(container?.host?.compose),
    service: spec?.annotations?.labels ?? {},
    container: container?.labels ?? {},
    volumes: (container?.mounts ?? []).map((mount) => ({ name: mount.source, labels: mount.volumeLabels })),
  }
}
