import type { Service, Task, TimelineEntry, TimelineNode } from '#proto'
import type { TimelineKind, TimelineSeverity } from '../../common/api/timeline.js'
import { goDuration } from '../../common/duration.js'
import { truncated } from '../../common/printable.js'
import { stackOf } from '../objects/index.js'
import { nodeName } from '../problems/index.js'
import type { ReadView } from '../store/index.js'
import { NAME_LENGTH_MAX } from './options.js'

/** Something that has happened, without its time. */
export interface Change extends Partial<TimelineEntry> {
  readonly kind: TimelineKind
  /** By default "info". */
  readonly severity?: TimelineSeverity
  readonly subjectType: string
  readonly subjectName: string
  readonly message: string
  /** A task whose last lines are to be kept. */
  readonly failedTask?: Task
}

/** It becomes an entry, or is folded into one. All managers give the changes of a commit the same ids. */
export interface Occurrence extends Change {
  readonly id: string
  readonly timeMs: number
}

export type Subject = Pick<Change, 'subjectType' | 'subjectName' | 'stack' | 'serviceId' | 'nodes'>

export const SWARM: Subject = { subjectType: 'swarm', subjectName: '' }

export const serviceSubject = ({ id, spec }: Service): Subject => ({
  subjectType: 'service',
  subjectName: spec?.annotations?.name ?? id,
  stack: stackOf(spec),
  serviceId: id,
})

export const nodeSubject = (node: TimelineNode): Subject => ({
  subjectType: 'node',
  subjectName: node.name,
  nodes: [node],
})

/** `formerName` stands in for a node that was removed. */
export function namedNode(view: ReadView, id: string, formerName = ''): TimelineNode {
  const node = view.get('node', id)
  return { id, name: truncated(node ? nodeName(node) : formerName || id, NAME_LENGTH_MAX) }
}

/** "2m5s". */
export const durationText = (ms: number): string => goDuration(Math.max(1, Math.round(ms / 1000)) * 1e9)
