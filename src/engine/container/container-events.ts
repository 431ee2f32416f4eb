import type { EngineContext } from '../context.js'
import type { Container } from './container.js'

/** The events that dockerd sends before `die`. Everything else about the container follows it. */
const BEFORE_DIE: ReadonlySet<string> = new Set(['kill', 'stop', 'die', 'oom'])

/** Publishes an event of a container with docker's attributes: its labels, image and name, and those of the action. */
export function containerEvent(
  ctx: Pick<EngineContext, 'hub'>,
  container: Container,
  action: string,
  attributes: Readonly<Record<string, string>> = {},
  marks: { readonly isHealthCheck?: boolean } = {},
): void {
  const { record } = container
  if (!BEFORE_DIE.has(action)) container.flushDieEvent()
  ctx.hub.publish({
    type: 'container',
    action,
    actorId: record.id,
    attributes: {
      ...(record.config.Labels ?? {}),
      image: record.imageReference,
      name: record.name,
      ...attributes,
    },
    scope: 'local',
    ...marks,
  })
}
