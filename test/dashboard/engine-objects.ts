// Objects as `GET /shoal/changes` sends them.
import type {
  ChangesJson,
  NodeJson,
  ProblemJson,
  ServiceJson,
  TaskJson,
} from '../../src/dashboard/server/engine-json.js'

export const at = (seconds: number): string => new Date(seconds * 1000).toISOString()

export const updated = <T>(...objects: T[]): ChangesJson<T> => ({ Updated: objects, Removed: [] })

export const node = (ID: string, State = 'ready'): NodeJson => ({
  ID: `id-${ID}`,
  CreatedAt: at(1),
  Version: { Index: 1 },
  Spec: { Role: 'worker', Availability: 'active' },
  Description: { Hostname: ID },
  Status: { State },
})

export const service = (Name: string, Replicas = 1, more: Partial<ServiceJson> = {}): ServiceJson => ({
  ID: `id-${Name}`,
  CreatedAt: at(2),
  Version: { Index: 1 },
  Spec: { Name, Mode: { Replicated: { Replicas } }, TaskTemplate: { ContainerSpec: { Image: 'web:1@sha256:abc' } } },
  ...more,
})

export const task = (Slot: number, State = 'running', more: Partial<TaskJson> = {}): TaskJson => ({
  ID: `t${Slot}`,
  ServiceID: 'id-web',
  Slot,
  NodeID: 'id-w1',
  Image: 'web:1',
  Status: { Timestamp: at(3), State, ...(State === 'failed' && { Err: 'task: non-zero exit (1)' }) },
  DesiredState: 'running',
  UpToDate: true,
  ...more,
})

export const problem = (Kind: string, Cause: string): ProblemJson => ({
  Kind,
  Subject: { Type: 'service', Name: 'web' },
  Since: at(4),
  Cause,
  Remedy: 'see shoal service explain web',
})
