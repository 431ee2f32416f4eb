// For the handlers that filter objects before they convert them.
import type { FastifyRequest } from 'fastify'
import type { Service, Task } from '#proto'
import type { EngineEvent } from '../../engine/index.js'
import { stackOf } from '../../manager/index.js'
import { isDiscoveryEvent } from './discovery.js'
import { seesEvent } from './filters.js'
import { filterResponse } from './guard.js'
import { redact } from './redact.js'

export const isEventVisible = ({ scope, isDiscovery }: FastifyRequest, event: EngineEvent): boolean =>
  scope ? seesEvent(event, scope) : !isDiscovery || isDiscoveryEvent(event)

/** The command of an exec may contain a password, so only admins get it. */
export const redactEvent = ({ scope }: FastifyRequest, event: EngineEvent): EngineEvent =>
  scope && event.action.startsWith('exec_') ? { ...event, action: event.action.split(':')[0]! } : event

export const isServiceVisible = ({ scope }: FastifyRequest, service: Service): boolean =>
  !scope || scope.sees(stackOf(service.spec))

export const isTaskVisible = ({ scope }: FastifyRequest, task: Task): boolean =>
  !scope || scope.sees(scope.stackOfTask(task))

/** What the client may see of a task's JSON. A long list is sent in chunks, which the hooks do not see. */
export function filterTask(request: FastifyRequest, task: Task, json: object): object {
  const { scope } = request
  if (!scope) return filterResponse(request, json)
  return scope.deploys(scope.stackOfTask(task)) ? json : redact(json)
}
