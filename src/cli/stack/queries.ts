import { STACK, type Task } from '../../compose/stack/index.js'
import type { Api } from '../api.js'

/** The filter for everything that belongs to a stack. */
export const stackFilter = (stack: string): { label: string[] } => ({ label: [`${STACK.namespace}=${stack}`] })

/** The tasks of a stack that belong to the newest specifications of their services. */
export const tasksOf = (api: Api, stack: string): Promise<Task[]> =>
  api.get<Task[]>('/tasks', { filters: { ...stackFilter(stack), '_up-to-date': ['true'] } })
