// Objects as `GET /shoal/changes` sends them.

import type { ChangedObjects } from '../../src/common/api/changes.js'
import type { NodeJson } from '../../src/common/api/node.js'
import type { ServiceJson } from '../../src/common/api/service.js'
import type { ProblemJson } from '../../src/common/api/status.js'
import type { TaskSummaryJson } from '../../src/common/api/task.js'

export const at = (seconds: number): string => new Date(seconds * 1000).toISOString()

export const updated = <T>(...objects: T[]): ChangedObjects<T> => ({ Updated: objects, Removed: [] })

export const node = (ID: string, State = 'ready'): NodeJson =>
  ({
    ID: `id-${ID}`,
    CreatedAt: at(1),
    Version: { Index: 1 },
    Spec: { Role: 'worker', Availability: 'active' },
    Description: { Hostname: ID },
    Status: { State },
  }) as NodeJson

export const service = (Name: string, Replicas = 1, more: Partial<ServiceJson> = {}): ServiceJson =>
  ({
    ID: `id-${Name}`,
    CreatedAt: at(2),
    Version: { Index: 1 },
    Spec: { Name, Mode: { Replicated: { Replicas } }, TaskTemplate: { ContainerSpec: { Image: 'web:1@sha256:abc' } } },
    ...more,
  }) as ServiceJson

export const task = (Slot: number, State = 'running', more: Partial<TaskSummaryJson> = {}): TaskSummaryJson => ({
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
