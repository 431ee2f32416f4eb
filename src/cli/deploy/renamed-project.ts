import { basename } from 'node:path'
import { type Project, projectName } from '../../compose/index.js'
import { type Service, STACK } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { type LocalCheckout, sharesHistory } from './local-checkout.js'
import { fetchProjectRecord } from './manifest.js'
import { ifRefused } from './project-builds.js'

/**
 * The warnings for a new stack that is named after its directory, and has the services and images of a stack from the same
 * directory or repository. The directory may have been renamed, and the data does not move with it.
 */
export async function renamedProjectWarnings(
  api: Pick<Api, 'get'>,
  p: Project,
  checkout: LocalCheckout,
): Promise<string[]> {
  if (p.name !== projectName(basename(p.directory)) || Object.keys(p.volumes).length === 0) return []
  const services = await api.get<Service[]>('/services', { filters: { label: [STACK.namespace] } })
  const images = new Map(services.map(({ Spec }) => [Spec.Name, Spec.Labels[STACK.image]]))
  const countOf = (stack: string): number =>
    services.filter(({ Spec }) => Spec.Labels[STACK.namespace] === stack).length
  // A project that has only the database in common with a stack is another one.
  const isAlike = (stack: string): boolean =>
    2 * Object.keys({ ...p.disabled, ...p.services }).length > countOf(stack) &&
    Object.entries(p.services).every(([key, { image, build }]) =>
      build ? images.has(`${stack}_${key}`) : images.get(`${stack}_${key}`) === image,
    )
  for (const stack of new Set(services.map(({ Spec }) => Spec.Labels[STACK.namespace]!))) {
    const record = isAlike(stack) ? await fetchProjectRecord(api, stack).catch(ifRefused(null)) : null
    if (record && (record.Checkout?.Origin === checkout.origin || sharesHistory(checkout, record)))
      return [
        `${p.name} is a new stack, without the data of ${stack}, which has the same services: to update that one, add -p ${stack}`,
      ]
  }
  return []
}
