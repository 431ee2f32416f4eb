// Reads exercise files (docs/reference/exercises.md).
import { dirname, resolve } from 'node:path'
import { invalid } from '../../common/errors.js'
import { DocumentPath, isMapping } from '../../compose/index.js'
import { type LabFile, readDocument, readLab, Value } from '../file.js'
import { exerciseName } from './catalog.js'
import { CONDITION_KEYS, type Condition, readConditions } from './conditions.js'
import { verbatim } from './values.js'

const REQUIRED_KEYS = ['title', 'task', 'lab', 'checks'] as const

/** One goal of an exercise. It is reached while all its conditions hold. */
export interface Check {
  readonly goal: string
  readonly hint?: string
  /** Whether it stays reached once `--check` has seen that. */
  readonly isRemembered: boolean
  readonly conditions: readonly Condition[]
  /** Whether a condition runs a command in a container. */
  readonly needsShell: boolean
}

export interface Exercise {
  readonly name: string
  /** An absolute path. */
  readonly file: string
  readonly title: string
  readonly task: string
  readonly lab: LabFile
  /** Shell commands. */
  readonly setup: string
  readonly checks: readonly Check[]
  readonly solution: string
}

/** Reads an exercise. Variables are only replaced below `lab`. @throws invalid, with line and path */
export function readExercise(path: string, env: NodeJS.ProcessEnv, warn: (text: string) => void): Exercise {
  const document = readDocument(path, 'an exercise file', warn)
  const refuse = (why: string): never => {
    throw invalid('badExercise', `${path}:${document?.place.line ?? 1}: ${why}`)
  }
  const keys = `an exercise has the keys ${REQUIRED_KEYS.join(', ')}`
  if (!isMapping(document?.value)) return refuse(`expected a mapping: ${keys}`)
  if (document.value.hosts && !document.value.lab) refuse(`this is a lab file: put its keys below "lab"; ${keys}`)
  const top = new Value(document.value, DocumentPath.top, env).fields([
    ...REQUIRED_KEYS,
    'form-swarm',
    'setup',
    'solution',
  ])
  const required = (key: (typeof REQUIRED_KEYS)[number]): Value => top[key] ?? refuse(`"${key}" is missing: ${keys}`)
  const [title, task] = [verbatim(required('title')), verbatim(required('task'))]
  const file = resolve(path)
  const lab = readExerciseLab(required('lab'), top['form-swarm'], dirname(file))
  return {
    name: exerciseName(file),
    file,
    title,
    task,
    lab,
    setup: top.setup ? verbatim(top.setup) : '',
    checks: readChecks(required('checks'), lab),
    solution: top.solution ? verbatim(top.solution) : '',
  }
}

function readExerciseLab(value: Value, formSwarm: Value | undefined, dir: string): LabFile {
  const keys = new Map(value.entries())
  if (!keys.get('hosts')?.tree) value.at.fail('a lab needs hosts, such as "hosts: { m: { count: 3 } }"')
  const lab = readLab(value, dir)
  keys.get('name')?.at.fail(`the student names the lab with --name: remove "name: ${lab.name}"`)
  const swarm = formSwarm?.boolean() ?? true
  if (!swarm)
    for (const key of ['gateway', 'data-path', 'data-path-mtu', 'simulated', 'secrets', 'stacks'])
      keys.get(key)?.at.fail('this needs a swarm: remove it, or "form-swarm: false"')
  if (!swarm && lab.hosts.some((host) => host.labels))
    keys.get('hosts')!.at.fail('node labels need a swarm: remove them, or "form-swarm: false"')
  return { ...lab, isolated: true, swarm, secrets: swarm ? lab.secrets : undefined }
}

function readChecks(value: Value, lab: LabFile): Check[] {
  const checks: Check[] = []
  for (const item of value.list()) {
    const check = readCheck(item, lab)
    if (checks.some(({ goal }) => goal === check.goal))
      item.at.fail(`another check has the goal ${JSON.stringify(check.goal)}: reword one of them`)
    checks.push(check)
  }
  return checks.length > 0 ? checks : value.at.fail('an exercise needs a check: add one, with "goal" and a condition')
}

function readCheck(value: Value, lab: LabFile): Check {
  const { goal, hint, remember, ...fields } = value.fields(['goal', 'hint', 'remember', ...CONDITION_KEYS])
  if (!goal) return value.at.fail('a check needs "goal", a sentence that says what has to be true')
  const conditions = readConditions(fields, lab.hosts)
  if (conditions.length === 0) value.at.fail(`a check needs a condition: add one of ${CONDITION_KEYS.join(', ')}`)
  return {
    goal: verbatim(goal),
    hint: hint && verbatim(hint),
    isRemembered: remember?.boolean() ?? false,
    conditions,
    needsShell: fields.exec !== undefined,
  }
}
