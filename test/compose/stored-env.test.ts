// A project that is read with stored variables in place of its .env.
import { parseEnv } from 'node:util'
import test from 'ava'
import { intBetween, seededRng } from '../../src/common/rng.js'
import {
  envFileText,
  findProject,
  loadProject,
  loadProjectName,
  type Project,
  parseEnvFile,
  withStoredFile,
  withStoredMounts,
  withStoredVariables,
} from '../../src/compose/index.js'
import { diskOf } from './support.js'

const VALUES = {
  PLAIN: 'postgres://db:5432/shop',
  EMPTY: '',
  DOLLARS: `$2y$10$ab \${PLAIN} $$`,
  QUOTES: `it's "a" #b $PLAIN`,
  LINES: ' one\r\ntwo\n',
  BACKSLASHES: 'a\\nb\\0101\\',
  UNICODE: 'grüße\t🙂',
}
const variables = new Map(Object.entries(VALUES))

interface Options {
  readonly environment?: Record<string, string>
  readonly envFiles?: string[]
}

function load(texts: Record<string, string>, { environment = {}, envFiles = [] }: Options = {}): Project {
  const files = diskOf(new Map(Object.entries(texts).map(([path, text]) => [`/shop/${path}`, text])))
  const request = { files: [], projectDirectory: null, name: null, profiles: [], workingDirectory: '/shop' }
  const found = findProject(files, { ...request, envFiles, environment }, () => {})
  const stored = { variables, isEnvFile: (path: string) => found.dotEnvPaths.includes(path) }
  const options = { ...withStoredVariables(found, stored, environment), name: loadProjectName(files, found) }
  return withStoredMounts(loadProject(withStoredFile(files, stored), { ...options, warn: () => {} }), stored)
}

const web = (keys: string): string => `services: {web: {image: a, ${keys}}}\n`

test('each value is written so that it is read again', (t) => {
  t.deepEqual(
    parseEnvFile(Buffer.from(envFileText(variables)), '.env', () => 'from the shell'),
    variables,
  )
})

test('seeded values are read again, and Node.js reads those without an apostrophe too', (t) => {
  const rng = seededRng(1)
  const characters = [...'a \'"\\$#\n\r{n']
  for (let i = 0; i < 2000; i++) {
    const value = Array.from({ length: intBetween(rng, 0, 6) }, () => characters[intBetween(rng, 0, 10)]).join('')
    const text = envFileText(new Map([['A', value]]))
    t.is(parseEnvFile(Buffer.from(text), '.env', () => 'x').get('A'), value, text)
    if (!/['\r]|\\$/.test(value)) t.is(parseEnv(text).A, value, text)
  }
})

test('each spelling of env_file: .env gets the stored values, with or without a local file', (t) => {
  const spellings = [
    '.env',
    './.env',
    '[../shop/.env]',
    `["\${PWD}/.env"]`,
    '[{path: .env, required: false}]',
    '[{path: /shop/.env, format: raw}]',
  ]
  for (const spelling of spellings)
    for (const local of [{}, { '.env': 'PLAIN=laptop\nDEBUG=1\nCOMPOSE_PROFILES=a' }] as Record<string, string>[]) {
      const project = load(
        { 'compose.yaml': web(`env_file: ${spelling}`), ...local },
        { environment: { PWD: '/shop' } },
      )
      t.deepEqual({ ...project.services.web!.environment }, VALUES, spelling)
    }
})

test('included and extended files get them too, and a .env of another directory stays local', (t) => {
  const { services } = load({
    'compose.yaml': 'include: [more.yaml]\nservices: {web: {extends: {file: sub/base.yaml, service: web}}}',
    'more.yaml': 'services: {more: {image: a, environment: {A: $PLAIN, B: $DEBUG}}}',
    'sub/base.yaml': web('env_file: [../.env, .env]'),
    'sub/.env': 'OWN=1',
    '.env': 'DEBUG=1',
  })
  t.deepEqual({ ...services.web!.environment }, { ...VALUES, OWN: '1' })
  t.deepEqual({ ...services.more!.environment }, { A: VALUES.PLAIN, B: '' })
})

test('the local .env sets only COMPOSE_*, and the shell and --env-file take precedence', (t) => {
  const texts = {
    'prod/compose.yaml': web('profiles: [p], env_file: ../.env, command: [$PLAIN, $DEBUG, $LINES, $TAG]'),
    '.env': 'COMPOSE_FILE=prod/compose.yaml\nCOMPOSE_PROJECT_NAME=store\nCOMPOSE_PROFILES=p\nPLAIN=laptop\nDEBUG=1',
    'tag.env': 'TAG=7',
  }
  const { name, services } = load(texts)
  t.deepEqual([name, services.web!.command], ['store', [VALUES.PLAIN, '', VALUES.LINES, '']])
  t.deepEqual({ ...services.web!.environment }, VALUES)
  const other = load(texts, { environment: { LINES: 'shell' }, envFiles: ['.env', 'tag.env'] })
  t.deepEqual(other.services.web!.command, [VALUES.PLAIN, '', 'shell', '7'])
})

test('a secret, a config or a mount of .env has the stored values', (t) => {
  const { services, secrets, configs } = load({
    'compose.yaml': `${web('volumes: ["./.env:/app/.env", "./a:/a"], secrets: [s]')}secrets: {s: {file: .env}}\nconfigs: {c: {file: ./.env}}`,
    '.env': 'PLAIN=laptop',
  })
  for (const object of [secrets.s!, secrets['shoal-env']!, configs.c!])
    t.deepEqual([object.file, object.content], [undefined, envFileText(variables)])
  t.like(services.web, {
    volumes: [{ target: '/a' }],
    secrets: [{ source: 's' }, { source: 'shoal-env', target: '/app/.env' }],
  })
})
