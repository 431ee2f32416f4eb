import { Document, Scalar, visit } from 'yaml'
import { SECTIONS } from './model.js'
import type { Project } from './project.js'
import { plainScalar } from './scalar.js'
import { free, jsonText, naturalOrder, type Schema } from './schema.js'

/** Removes contents that must not be shown: those of secrets, and of configs that come from a variable. */
const files = (all: Project['configs'], isSecret: boolean): Project['configs'] =>
  Object.fromEntries(
    Object.entries(all).map(([k, f]) => [k, isSecret || f.environment ? { ...f, content: undefined } : f]),
  ) as Project['configs']

const sections = (p: Project): [string, Schema<never>, Readonly<Record<string, never>>][] =>
  (
    [
      ['services', SECTIONS.services, p.services],
      ['networks', SECTIONS.networks, p.networks],
      ['volumes', SECTIONS.volumes, p.volumes],
      ['secrets', SECTIONS.secrets, files(p.secrets, true)],
      ['configs', SECTIONS.configs, files(p.configs, false)],
    ] as unknown as [string, Schema<never>, Readonly<Record<string, never>>][]
  ).filter(([key, , v]) => key === 'services' || Object.keys(v).length > 0)

/** The project in its normal form, as `docker compose config` prints it. */
export function projectYaml(p: Project): string {
  const out = new Map<string, unknown>([['name', p.name]])
  for (const [key, shape, v] of sections(p)) out.set(key, shape.yaml(v as never))
  for (const key of Object.keys(p.extensions).sort(naturalOrder)) out.set(key, free.yaml(p.extensions[key]!))
  const document = new Document(out, { compat: 'yaml-1.1', aliasDuplicateObjects: false })
  visit(document, {
    Scalar: (_, node) => {
      if (typeof node.value === 'string' && needsQuotes(node.value)) node.type = Scalar.QUOTE_DOUBLE
    },
  })
  // A $ is doubled, so that it is not taken for a variable when the text is read again.
  return document
    .toString({ lineWidth: 0, singleQuote: true, indentSeq: true, nullStr: 'null' })
    .replaceAll('$', '$$$$')
}

/** Whether some version of YAML would read the text as a number, a date or a truth value. */
const needsQuotes = (text: string): boolean =>
  typeof plainScalar(text) !== 'string' ||
  /^[-+]?\d+$/.test(text) ||
  /^(?:y|n|yes|no|on|off)$/i.test(text) ||
  /^[-+]?\d[\d_]*(?::[0-5]?\d)+(?:\.[\d_]*)?$/.test(text) ||
  /^\d{4}-\d\d?-\d\d?(?:$|[Tt ]\d)/.test(text) ||
  /[\t\x7f]/.test(text)

/** The normal form as JSON, as `docker compose config --format json` prints it. */
export function projectJson(p: Project): string {
  const all: [string, string][] = [['name', jsonText(p.name)]]
  for (const [key, shape, v] of sections(p)) all.push([key, shape.json(v as never)])
  for (const [key, v] of Object.entries(p.extensions)) all.push([key, free.json(v)])
  return `${indented(
    `{${all
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([k, v]) => `${jsonText(k)}:${v}`)
      .join(',')}}`,
  ).replaceAll('$', '$$$$')}\n`
}

/**
 * Indents JSON by two spaces for each level. It works on the text, because parsing would move keys that look like
 * numbers to the front.
 */
function indented(json: string): string {
  let depth = 0
  const line = (by: number): string => {
    depth += by
    return `\n${'  '.repeat(depth)}`
  }
  return json.replaceAll(/"(?:[^"\\]|\\.)*"|\{\}|\[\]|[{}[\],:]/g, (t) =>
    t === '{' || t === '['
      ? t + line(1)
      : t === '}' || t === ']'
        ? line(-1) + t
        : t === ','
          ? t + line(0)
          : t === ':'
            ? ': '
            : t,
  )
}
