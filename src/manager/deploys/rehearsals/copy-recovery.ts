// Has a database's present version recover the files on a rehearsal's copy (docs/internals/rehearsals.md, "The copy"). Pure.
import type { ServiceSpec } from '#proto'
import { storeOfDirectory, storeOfImage } from '../../../common/rules/data-stores.js'
import { runsOnce } from '../../objects/index.js'
import type { ReadView } from '../../store/index.js'
import { mountsOf } from '../projects/record.js'
import { nameOf } from '../stacks/steps.js'

/**
 * Returns a specification for the copy. If it gives MariaDB or MySQL another image, the present one is started and stopped
 * first. The copy is a snapshot of a running server, which a newer version refuses, while the real update stops the server.
 */
export function withRecovery(view: ReadView, spec: ServiceSpec): ServiceSpec {
  const container = spec.task?.container
  const present = view.byName('service', nameOf(spec))?.spec
  const earlier = present?.task?.container
  if (!container?.host?.compose || !earlier || earlier.image === container.image) return spec
  if (runsOnce(spec) || !needsCleanShutdown(present)) return spec
  const { image, command, args, user, env, stopSignal } = earlier
  const compose = { ...container.host.compose, recovery: { image, command, args, user, env, stopSignal } }
  return { ...spec, task: { ...spec.task!, container: { ...container, host: { ...container.host, compose } } } }
}

/** Whether the service is such a server. A client may have the same image, but has no data directory, and names its server. */
function needsCleanShutdown(spec: ServiceSpec): boolean {
  const { image, env } = spec.task!.container!
  const written = mountsOf(spec).filter(({ readonly }) => !readonly)
  if (written.some(({ target }) => storeOfDirectory(target)?.needsCleanShutdown)) return true
  const isClient = env.some((entry) => /^(MYSQL|MARIADB|DB)_HOST=/.test(entry))
  return written.length > 0 && !isClient && Boolean(storeOfImage(image)?.needsCleanShutdown)
}
