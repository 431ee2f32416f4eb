import { type Existing, type Service, STACK, type Task } from '../../compose/stack/index.js'
import type { Api } from '../api.js'

/** The filter for everything that belongs to a stack. */
export const stackFilter = (stack: string): { label: string[] } => ({ label: [`${STACK.namespace}=${stack}`] })

/** The tasks of a stack that belong to the newest specifications of their services. */
export const tasksOf = (api: Api, stack: string): Promise<Task[]> =>
  api.get<Task[]>('/tasks', { filters: { ...stackFilter(stack), '_up-to-date': ['true'] } })

/** The stack's services with their conditions, or with their tasks if the managers serve none. */
export async function servicesWithHealth(api: Api, stack: string): Promise<Pick<Existing, 'services' | 'tasks'>> {
  const list = (condition: string): Promise<Service[]> =>
    api.get('/services', { filters: stackFilter(stack), condition })
  const services = await list('1')
  if (!services.every((s) => s.Condition)) return { services, tasks: await tasksOf(api, stack) }
  // That failure is of a specification that is gone. The tasks show whether the present one works.
  const rolledBack = new Set(services.filter((s) => s.Condition!.Reason === 'rolled_back').map((s) => s.ID))
  const byTasks = new Map((rolledBack.size > 0 ? await list('tasks') : []).map((s) => [s.ID, s]))
  return { services: services.flatMap((s) => (rolledBack.has(s.ID) ? (byTasks.get(s.ID) ?? []) : s)), tasks: [] }
}
