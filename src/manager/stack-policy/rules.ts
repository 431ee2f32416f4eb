// How the fields of a specification are classified, and the function that applies such a classification.
import { type Denial, denied } from './scope.js'

/** A forbidden setting. */
export interface Violation extends Denial {
  /** As the Engine API names it: "TaskTemplate.ContainerSpec.Mounts[0].Source". */
  readonly field: string
}

type Element<V> = V extends readonly (infer E)[] ? E : NonNullable<V>

/** A denial may name a part of the field that was checked, such as `["shoal.domain"]`. */
export type Finding = Denial & { readonly part?: string }

/**
 * The rule for a field with the value `V` in the message `M`. `name` is the field's name in the Engine API; it is empty
 * if the API has no such level.
 */
export type Rule<V, M, C> =
  | 'allowed'
  | { readonly name: string; readonly check: (value: V, context: C, message: M) => readonly Finding[] }
  | { readonly name: string; readonly fields: Rules<Element<V>, C> }

/** A rule for each field of a message. */
export type Rules<M, C> = { readonly [K in keyof M]-?: Rule<M[K], M, C> }

export const ADMIN_ONLY = 'only an admin may set it'

/** A field that has to be empty. */
export const refused = (name: string): { readonly name: string; readonly check: (value: unknown) => Denial[] } => ({
  name,
  check: (value) => (isEmpty(value) ? [] : denied(ADMIN_ONLY)),
})

/** A field that has to be empty, or one of the values. */
export const oneOf = (
  name: string,
  values: readonly string[],
): { readonly name: string; readonly check: (value: string) => Denial[] } => ({
  name,
  check: (value) => (value === '' || values.includes(value) ? [] : denied(`a deployer may use ${values.join(', ')}`)),
})

/** A map that may have only these keys. */
export const keysOf = (
  name: string,
  keys: readonly string[],
): { readonly name: string; readonly check: (value: Readonly<Record<string, string>>) => Finding[] } => ({
  name,
  check: (value) =>
    Object.keys(value).flatMap((key) => (keys.includes(key) ? [] : { part: keyPart(key), reason: ADMIN_ONLY })),
})

export const keyPart = (key: string): string => `[${JSON.stringify(key.slice(0, 100))}]`

/** The forbidden settings of a message. A field without a rule is refused. */
export function violationsOf<M extends object, C>(message: M, rules: Rules<M, C>, context: C, path = ''): Violation[] {
  return Object.entries(message).flatMap(([key, value]: [string, unknown]): Violation[] => {
    const rule = (rules as Record<string, Rule<unknown, M, C> | undefined>)[key] ?? refused(key)
    if (rule === 'allowed') return []
    const field = [path, rule.name].filter(Boolean).join('.')
    if ('check' in rule)
      return rule
        .check(value, context, message)
        .map(({ part = '', ...denial }: Finding) => ({ ...denial, field: field + part }))
    const fields = rule.fields as Rules<object, C>
    if (Array.isArray(value))
      return value.flatMap((item, i) => violationsOf(item as object, fields, context, `${field}[${i}]`))
    return value ? violationsOf(value as object, fields, context, field) : []
  })
}

function isEmpty(value: unknown): boolean {
  if (Array.isArray(value) || value instanceof Uint8Array) return value.length === 0
  if (typeof value === 'object' && value !== null) return Object.keys(value).length === 0
  return !value
}
