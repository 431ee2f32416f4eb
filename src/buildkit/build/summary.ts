import { COMPOSE_PROJECT_LABEL } from '../../common/api/compose-host.js'
import { redactMessage } from '../../common/redact.js'
import { stackOfImage } from '../../common/rules/stack-image.js'
import type { BuildSummary } from '../contract.js'
import type { Build, BuildRequest } from './build.js'

/** Describes a build by its request, which may be invalid. `build` is null until the request has passed its checks. */
export function summaryOf(request: Pick<BuildRequest, 'exporters' | 'attributes'>, build: Build | null): BuildSummary {
  const images = request.exporters.flatMap(({ attributes }) => attributes.name?.split(',').filter(Boolean) ?? [])
  const project = (build?.frontendRequest ?? request).attributes[`label:${COMPOSE_PROJECT_LABEL}`]
  const stack = build?.request.policy?.stack ?? images.map(stackOfImage).find(Boolean) ?? project ?? ''
  const running = build?.progress.vertices.filter(({ completed }) => !completed) ?? []
  return { stack, images, steps: running.map(({ name }) => redactMessage(name)) }
}
