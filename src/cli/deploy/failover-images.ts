// Copies the images that a stack would lack after the failure of a host.

import type { Forecast } from '../../common/api/forecast.js'
import type { NodeJson } from '../../common/api/node.js'
import type { ServiceJson } from '../../common/api/service.js'
import { printable } from '../../common/printable.js'
import { showProgress } from '../progress.js'
import type { DeployContext } from './contract.js'

/** The services of a stack whose replacements could not get an image. */
export function servicesLackingImages({ Failures }: Forecast, stack: string): string[] {
  const services = Failures.flatMap(({ Stacks }) => Stacks)
    .filter(({ Name, Type }) => Type === 'stack' && Name === stack)
    .flatMap(({ Services }) => Services)
    .filter(({ Reasons }) => Reasons.some(({ Kind }) => Kind === 'image'))
  return [...new Set(services.map(({ Name }) => Name))]
}

/** Copies the services' images to the managers and the standbys' nodes. A copy that fails or is not allowed is a warning. */
export async function distributeImages(
  { api, context, progress }: DeployContext,
  { services, standbyIds }: { readonly services: readonly string[]; readonly standbyIds: readonly string[] },
  print: (line: string) => void,
): Promise<void> {
  const node = (await api.get<NodeJson[]>('/nodes'))
    .filter(({ ID, Spec, Status }) => Status.State === 'ready' && (Spec.Role === 'manager' || standbyIds.includes(ID)))
    .map(({ ID }) => ID)
  const specs = await Promise.all(services.map((name) => api.get<ServiceJson>(`/services/${name}`)))
  for (const reference of new Set(specs.map(({ Spec }) => Spec.TaskTemplate.ContainerSpec!.Image))) {
    const [name] = reference.split('@')
    print(`Copying image ${name} to the managers and the standby`)
    try {
      const stream = await api.stream('POST', '/shoal/images/distribute', { query: { reference, node } })
      await showProgress(context.cli, stream, { quiet: true })
    } catch (error) {
      progress.warn(printable(`failed to copy image ${name}: ${(error as Error).message}`))
    }
  }
}
