// Asks registries for the images that a failure would leave on no node.
import type { Node } from '#proto'
import { Limiter, ShoalError, unavailable } from '../../common/index.js'
import { requestJsonLines } from '../../common/json-lines-request.js'
import { printable } from '../../common/printable.js'
import { imagesOfTask } from '../../common/rules/task-images.js'
import type { ApiModules } from '../feature/index.js'
import { isGlobal } from '../objects/index.js'
import { type Baseline, isSilent } from './baseline.js'
import { hasOutsideRegistry, type ImageLocations } from './image-reasons.js'

/** How long all registries together have to answer, in ms. */
const TIMEOUT_MS = 10_000
const REQUESTS_MAX = 16
const ERROR_CHARS_MAX = 200

type Modules = Pick<ApiModules, 'clock' | 'connectToNode' | 'selfId'>

/**
 * Adds the answers of registries to what the nodes have reported. Each is asked with the logins that a task would use.
 *
 * @param failing the nodes that fail together; empty if each fails alone
 */
export async function withRegistryErrors(
  modules: Modules,
  { view, services }: Baseline,
  images: ImageLocations,
  failing: readonly Node[] = [],
): Promise<ImageLocations> {
  const needsRegistry = (reference: string): boolean => {
    const answers = images.get(reference) ?? []
    const left = answers.filter(
      ({ nodeId }) => !isSilent(view.get('node', nodeId)) && !failing.some(({ id }) => id === nodeId),
    )
    const isPublished = answers.some(({ answer }) => answer?.isPublished)
    return isPublished && left.length < (failing.length > 0 ? 1 : 2) && hasOutsideRegistry(view, reference)
  }
  // No task is replaced in a cluster of one node.
  const replaceable = view.list('node').length > 1 ? services.filter(({ service }) => !isGlobal(service)) : []
  const serviceIds = new Map<string, string>()
  for (const { service } of replaceable)
    for (const reference of imagesOfTask(service.spec?.task).filter(needsRegistry))
      serviceIds.set(reference, service.id)
  if (serviceIds.size === 0) return images

  const timeout = new AbortController()
  const timer = modules.clock.after(TIMEOUT_MS, () => timeout.abort(unavailable('registrySilent', 'no answer in time')))
  const limiter = new Limiter(REQUESTS_MAX)
  const errors = await Promise.all(
    [...serviceIds].map(
      async ([reference, service]): Promise<[string, string]> => [
        reference,
        await limiter.run(() => registryError(modules, { reference, service }, timeout.signal)),
      ],
    ),
  )
  timer.cancel()
  return Object.assign(new Map(images), { registryErrors: new Map(errors) })
}

/** Returns why the registry does not serve a service's image, or "". This manager's daemon asks it. */
async function registryError(
  { connectToNode, selfId }: Modules,
  query: Record<'reference' | 'service', string>,
  signal: AbortSignal,
): Promise<string> {
  try {
    const path = `/shoal/node/tag-digest/-?${new URLSearchParams(query)}`
    for await (const line of requestJsonLines(await connectToNode(selfId(), signal), 'GET', path, signal))
      if (line.Digest) return ''
    return 'no answer'
  } catch (error) {
    return printable(ShoalError.from(signal.aborted ? signal.reason : error).message, ERROR_CHARS_MAX)
  }
}
