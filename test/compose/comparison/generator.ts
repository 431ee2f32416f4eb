// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are Compose variables
// Generates small Compose projects from a seed.
import { intBetween, type Rng, seededRng } from '../../../src/common/rng.js'
import type { Case } from '../cases.js'
import { LITERALS, OBJECT_FORMS, SERVICE_FORMS } from './forms.js'

type Files = Record<string, string>

/** Two definitions of the service app, and of the top-level objects. */
interface Definitions {
  readonly first: string
  readonly second: string
  readonly objects: string
  readonly otherObjects: string
}

const ENVIRONMENT = { SET: 'value', EMPTY: '', NUMBER: '3', YES: 'true' }
const VARIABLES = ['SET', 'EMPTY', 'UNSET', 'V0', 'V1']
const OTHERS = '  db: {image: db}\n  cache: {image: cache}\n'
const ENV_FILES: Files = {
  'a.env': 'a=from-a\nSET=from-a\nc=${SET}\nd=${b:-none}\n',
  'b.env': 'a="from-b"\ne=${a} ${SET} ${INNER:-none}\nNUMBER\n',
  'sub/a.env': 'a=from-sub\nf=${INNER:-none}\n',
  'sub/b.env': 'INNER\n',
  'sub/.env': 'INNER=inner\nNUMBER=4\n',
}

const pick = <T>(rng: Rng, all: readonly T[]): T => all[intBetween(rng, 0, all.length - 1)]!
const times = <T>(count: number, make: (index: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i))

const whole = ({ first, objects }: Definitions): string =>
  `services:\n  app:\n    image: app\n${first}${OTHERS}${objects}`
const override = ({ second, otherObjects }: Definitions): string => `services:\n  app:\n${second}${otherObjects}`
const base = ({ first }: Definitions): string => `services:\n  base: &base\n    image: app\n${first}`
const derived = (key: string, { second, objects }: Definitions): string =>
  `  app:\n    ${key}\n${second}${OTHERS}${objects}`

/** The ways in which two definitions are combined. */
const LAYOUTS: Readonly<Record<string, (definitions: Definitions) => Files>> = {
  profile: (d) => ({ 'compose.yaml': whole({ ...d, first: `${d.first}    profiles: [tools]\n` }) }),
  override: (d) => ({ 'compose.yaml': whole(d), 'compose.override.yaml': override(d) }),
  documents: (d) => ({ 'compose.yaml': `${whole(d)}---\n${override(d)}` }),
  anchor: (d) => ({ 'compose.yaml': base(d) + derived('<<: *base', d) }),
  extends: (d) => ({ 'compose.yaml': base(d) + derived('extends: base', d) }),
  'extends-file': (d) => ({
    'compose.yaml': `services:\n${derived('extends: {file: sub/base.yaml, service: base}', d)}`,
    'sub/base.yaml': base(d),
  }),
  include: (d) => ({
    'compose.yaml': 'include: [{path: [sub/a.yaml, sub/b.yaml]}]\n',
    'sub/a.yaml': whole(d),
    'sub/b.yaml': override(d),
  }),
  'include-override': (d) => ({ 'compose.yaml': `include: [sub/a.yaml]\n${override(d)}`, 'sub/a.yaml': whole(d) }),
}

/** Returns the project of a seed. It has a service named app. */
export function generateCase(seed: number): Case {
  const rng = seededRng(seed)
  const layout = pick(rng, [...Object.keys(LAYOUTS), 'variables', 'variables'])
  const files = layout === 'variables' ? variableFiles(rng) : { ...LAYOUTS[layout]!(definitions(rng)), ...ENV_FILES }
  return { name: `${layout}-${seed}`, args: [], env: ENVIRONMENT, files: new Map(Object.entries(files)) }
}

function definitions(rng: Rng): Definitions {
  // A key with many forms is chosen more often.
  const weighted = Object.entries(SERVICE_FORMS).flatMap(([key, forms]) => forms.map(() => key))
  const keys = [...new Set(times(8, () => pick(rng, weighted)))]
  const service = (tags: readonly string[]): string =>
    keys.map((key) => `    ${key}: ${pick(rng, tags)}${pick(rng, SERVICE_FORMS[key]!)}\n`).join('')
  const object = (path: string): string => {
    const [section, name] = path.split('.')
    return `${section}:\n  ${name}: ${pick(rng, OBJECT_FORMS[path]!)}\n${name === 'one' ? '  two: {file: /two}\n' : ''}`
  }
  return {
    first: service(['']),
    second: service([...times(10, () => ''), '!reset ', '!override ']),
    objects: Object.keys(OBJECT_FORMS).map(object).join(''),
    otherObjects: object(pick(rng, Object.keys(OBJECT_FORMS))),
  }
}

/** A project with random variables in its .env, in an env_file and in its labels. */
function variableFiles(rng: Rng): Files {
  const line = (name: string): string => {
    const quote = pick(rng, ['', '"', "'"])
    const start = pick(rng, ['', '', 'export ', '  ']) + name + pick(rng, ['=', '=', ' = ', ': '])
    return start + quote + template(rng) + quote + pick(rng, ['\n', '\r\n', ' # comment\n', ' \n\n'])
  }
  const labels = times(4, (i) => `      l${i}: ${JSON.stringify(template(rng))}\n`).join('')
  return {
    'compose.yaml': `services:\n  app:\n    image: app\n    env_file: vars\n    labels:\n${labels}`,
    '.env': line('V0'),
    vars: times(4, (i) => line(`V${i}`)).join(''),
  }
}

function template(rng: Rng, depth = 0): string {
  const piece = (): string => {
    const name = pick(rng, VARIABLES)
    const kind = intBetween(rng, 0, depth < 2 ? 5 : 3)
    if (kind < 3) return pick(rng, LITERALS)
    if (kind === 3) return pick(rng, [`$${name}`, `\${${name}}`])
    const modifiers = [':-', '-', ':+', '+', ...(name === 'SET' || depth > 0 ? [':?', '?'] : [])]
    return `\${${name}${pick(rng, modifiers)}${template(rng, depth + 1)}}`
  }
  return times(intBetween(rng, 0, 3), piece).join('')
}
