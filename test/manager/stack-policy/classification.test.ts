// A new field of a specification, or a new label, needs a decision on whether deployers may set it.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import protobuf from 'protobufjs'
import { findLabel } from '../../../src/common/rules/label-table.js'
import { CONFIG, NETWORK, SECRET } from '../../../src/manager/stack-policy/object-fields.js'
import { violationsOf } from '../../../src/manager/stack-policy/rules.js'
import { SERVICE } from '../../../src/manager/stack-policy/service-fields.js'

type AnyRules = Readonly<Record<string, 'allowed' | { readonly fields?: object } | undefined>>

const root = new protobuf.Root().loadSync('proto/objects.proto')
root.resolveAll()

/** The fields without a rule. A message counts as classified only by its own fields, or by a check of it as a whole. */
function unclassified(type: protobuf.Type, rules: object): string[] {
  return type.fieldsArray.flatMap((field) => {
    const rule = (rules as AnyRules)[field.name]
    const nested = field.resolvedType instanceof protobuf.Type ? field.resolvedType : null
    if (rule === undefined || (rule === 'allowed' && nested)) return `${type.name}.${field.name}`
    return nested && rule !== 'allowed' && rule.fields ? unclassified(nested, rule.fields) : []
  })
}

test('every field of a service, network, secret and config is classified', (t) => {
  const all = { ServiceSpec: SERVICE, NetworkSpec: NETWORK, SecretSpec: SECRET, ConfigSpec: CONFIG }
  for (const [name, rules] of Object.entries(all)) t.deepEqual(unclassified(root.lookupType(name), rules), [], name)
  const { driver: _, ...incomplete } = SECRET
  t.deepEqual(unclassified(root.lookupType('SecretSpec'), incomplete), ['SecretSpec.driver'])
})

test('a field without a rule is refused if it is set', (t) => {
  t.like(violationsOf<object, null>({ unset: '', set: 'x' }, {}, null), [{ field: 'set' }])
})

test('every label that Shoal reads is classified', (t) => {
  const sources = (readdirSync('src', { recursive: true }) as string[]).filter((file) => file.endsWith('.ts'))
  const constants = sources.flatMap((file) => {
    const text = readFileSync(join('src', file), 'utf8')
    const values = new Map<string, string>()
    // Constants such as `A_LABEL = 'shoal.a'`, those that add a suffix to one, and look-ups in a map of labels.
    for (const [, name, value] of text.matchAll(/const (\w+) = '(shoal\.[\w.-]+)'/g))
      if (/LABEL/.test(name!) || /label/.test(file) || /labels\[/.test(text)) values.set(name!, value!)
    const suffixed = [...text.matchAll(/`\$\{(\w+)\}(\.[a-z-]+)`/g)].flatMap(([, name, suffix]) =>
      values.has(name!) ? values.get(name!)! + suffix : [],
    )
    const lookedUp = [...text.matchAll(/[lL]abels(?:\?\.)?\['(shoal\.[\w.-]+)'\]/g)].map((match) => match[1]!)
    return [...values.values(), ...suffixed, ...lookedUp]
  })
  t.true(constants.includes('shoal.schedule.timezone') && constants.includes('shoal.placement.avoid'))
  t.deepEqual(
    constants.filter((label) => !findLabel(label)),
    [],
  )
})
