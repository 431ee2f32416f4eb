// biome-ignore-all lint/suspicious/noTemplateCurlyInString: Dockerfiles have such variables too
// Build checks, with the findings that docker's reference shows.
import test from 'ava'
import type { BuildWarning } from '../../../src/build/graph.js'
import type { ShoalError } from '../../../src/common/index.js'
import { BASE, fileOf, frontend, OPTIONS, planOf, refusalOf, sourcesOf, type World } from './kit.js'

const GO = { ...BASE, config: { Env: ['GOPATH=/go'] } }

/** "LINE RULE: TEXT" of all findings. */
async function findings(lines: readonly string[], world?: World): Promise<string[]> {
  const warnings = await frontend.check(fileOf(...lines), OPTIONS, sourcesOf(world))
  return warnings.map((w) => `${w.ranges[0]!.start} ${w.rule}: ${w.text}`)
}

const FINDINGS: readonly (readonly [file: readonly string[], ...found: string[]])[] = [
  [['FROM base:1 AS BuilderBase'], "1 StageNameCasing: Stage name 'BuilderBase' should be lowercase"],
  [['FROM base:1 as builder'], "1 FromAsCasing: 'as' and 'FROM' keywords' casing do not match"],
  [['from base:1 as builder']],
  [['FROM base:1', 'EXPOSE \\', '', '80'], '4 NoEmptyContinuation: Empty continuation line'],
  [
    ['From base:1', 'run a', 'RUN b', 'WORKDIR /a'],
    "1 ConsistentInstructionCasing: Command 'From' should match the case of the command majority (uppercase)",
    "2 ConsistentInstructionCasing: Command 'run' should match the case of the command majority (uppercase)",
  ],
  [
    ['FROM base:1 AS builder', 'FROM base:1 AS builder'],
    '2 DuplicateStageName: Duplicate stage name "builder", stage names should be unique',
  ],
  [
    ['FROM base:1 AS scratch'],
    '1 ReservedStageName: Stage name should not use the same name as reserved stage "scratch"',
  ],
  [
    ['FROM base:1', 'ENTRYPOINT my-program start'],
    '2 JSONArgsRecommended: JSON arguments recommended for ENTRYPOINT to prevent unintended behavior related to OS signals',
  ],
  [['FROM base:1', 'SHELL ["/bin/sh", "-c"]', 'CMD a']],
  [
    ['FROM base:1', 'MAINTAINER moby@example.com'],
    '2 MaintainerDeprecated: Maintainer instruction is deprecated in favor of using label',
  ],
  [
    ['FROM base:1', 'FROM base:${VERSIN}1', 'ARG VERSION'],
    "2 UndefinedArgInFrom: FROM argument 'VERSIN' is not declared",
  ],
  [
    ['ARG VERSION', 'FROM base:1${VERSIN}'],
    "2 UndefinedArgInFrom: FROM argument 'VERSIN' is not declared (did you mean VERSION?)",
  ],
  [
    ['FROM base:1', 'COPY $foo .', 'ARG bar=1', 'ENV a=$baar b=${PAHT}'],
    "2 UndefinedVar: Usage of undefined variable '$foo'",
    "4 UndefinedVar: Usage of undefined variable '$baar' (did you mean $bar?)",
    "4 UndefinedVar: Usage of undefined variable '$PAHT' (did you mean $PATH?)",
  ],
  [['FROM base:1', 'ARG foo', 'COPY $foo .']],
  [
    ['FROM base:1', 'WORKDIR usr/share', 'WORKDIR more'],
    '2 WorkdirRelativePath: Relative workdir "usr/share" can have unexpected results if the base image changes',
  ],
  [
    ['FROM base:1', 'CMD ["a"]', 'CMD ["b"]'],
    '2 MultipleInstructionsDisallowed: Multiple CMD instructions should not be used in the same stage because only the last one will be used',
  ],
  [
    ['FROM base:1', 'ENV DEPENDENCIES curl vim', 'LABEL a b'],
    '2 LegacyKeyValueFormat: "ENV key=value" should be used instead of legacy "ENV key value" format',
    '3 LegacyKeyValueFormat: "LABEL key=value" should be used instead of legacy "LABEL key value" format',
  ],
  [
    ['FROM --platform=$TARGETPLATFORM base:1'],
    '1 RedundantTargetPlatform: Setting platform to predefined $TARGETPLATFORM in FROM is redundant as this is the default behavior',
  ],
  [
    ['FROM base:1', 'ARG AWS_SECRET_ACCESS_KEY', 'ARG PUBLIC_KEY', 'ENV db_password=a TOKENIZER=b'],
    '2 SecretsUsedInArgOrEnv: Do not use ARG or ENV instructions for sensitive data (ARG "AWS_SECRET_ACCESS_KEY")',
    '4 SecretsUsedInArgOrEnv: Do not use ARG or ENV instructions for sensitive data (ENV "db_password")',
  ],
  [['ARG TAG', 'FROM base:1 AS a', 'FROM base:1', 'FROM base:${TAG:-1}', 'ARG TAG']],
  [
    ['FROM --platform=linux/amd64 base:1 AS base'],
    '1 FromPlatformFlagConstDisallowed: FROM --platform flag should not use constant value "linux/amd64"',
  ],
  [['FROM --platform=linux/amd64 base:1 AS build_amd64']],
  [
    ['FROM base:1', 'expose 80/TcP', 'EXPOSE 127.0.0.1:80:81 5:6'],
    "2 ConsistentInstructionCasing: Command 'expose' should match the case of the command majority (uppercase)",
    "2 ExposeProtoCasing: Defined protocol '80/TcP' in EXPOSE instruction should be lowercase",
    "3 ExposeInvalidFormat: EXPOSE instruction should not define an IP address or host-port mapping, found '127.0.0.1:80:81'",
    "3 ExposeInvalidFormat: EXPOSE instruction should not define an IP address or host-port mapping, found '5:6'",
  ],
  [['# A comment', '# more', 'FROM base:1 AS a']],
  [
    [
      '# check=experimental=all',
      '# build is a stage',
      'FROM base:1 AS build',
      '# wrong',
      'ARG A',
      '',
      '# free',
      '',
      'ARG B',
    ],
    '5 InvalidDefinitionDescription: Comment for ARG should follow the format: `# A <description>`',
  ],
  [['# check=skip=JSONArgsRecommended, StageNameCasing; error=true', 'FROM base:1 AS A', 'CMD a']],
  [['# syntax=docker/dockerfile:1', '# check=skip=all', 'FROM base:1 as A', 'CMD a']],
  [
    ['FROM base:1', '# check=skip=JSONArgsRecommended', 'CMD a', 'ENTRYPOINT b'],
    '4 JSONArgsRecommended: JSON arguments recommended for ENTRYPOINT to prevent unintended behavior related to OS signals',
  ],
]

for (const [file, ...found] of FINDINGS)
  test(`${JSON.stringify(file.join('\n'))} is checked`, async (t) => {
    t.deepEqual(await findings(file), found)
  })

test('an argument whose default makes no image name is found, whatever the client gives', async (t) => {
  const { warnings } = await planOf(['ARG TAG', 'FROM base:${TAG}'], { buildArgs: { TAG: '1' } })
  t.deepEqual(
    warnings.map((w) => w.text),
    ['Default value for ARG base:${TAG} results in empty or invalid base image name'],
  )
  // A variable that must be given is no finding where it is.
  const given = await planOf(['ARG TAG', 'FROM base:${TAG:?needed}'], { buildArgs: { TAG: '1' } })
  t.deepEqual(given.warnings, [])
  t.is(warnings[0]!.url, 'https://docs.docker.com/go/dockerfile/rule/invalid-default-arg-in-from/')
})

test('an error has with it what was found before', async (t) => {
  const caught = await t.throwsAsync<ShoalError>(planOf(['FROM base:1 AS Base', 'MAINTAINER me', 'RNU x']))
  const warnings = caught!.fields.warnings as BuildWarning[]
  t.deepEqual(
    warnings.map((w) => w.rule),
    ['StageNameCasing', 'MaintainerDeprecated'],
  )
})

test('a file that .dockerignore leaves out is found where it is copied', async (t) => {
  const files = { 'context/.dockerignore': 'secret\n*.log\n' }
  t.deepEqual(await findings(['FROM scratch', 'COPY secret/x a.log b /', 'ADD ./secret /', 'COPY . /'], { files }), [
    '2 CopyIgnoredFile: Attempting to Copy file "secret/x" that is excluded by .dockerignore',
    '2 CopyIgnoredFile: Attempting to Copy file "a.log" that is excluded by .dockerignore',
    '3 CopyIgnoredFile: Attempting to Add file "secret" that is excluded by .dockerignore',
  ])
  const withException = { 'context/.dockerignore': 'secret\n!secret/x\n' }
  t.deepEqual(await findings(['FROM scratch', 'COPY secret /'], { files: withException }), [])
})

test('images are asked for only where they can change what is found', async (t) => {
  const asked: string[] = []
  const check = (...lines: string[]): Promise<readonly BuildWarning[]> =>
    frontend.check(fileOf('FROM golang:1', ...lines), OPTIONS, sourcesOf({ images: { 'golang:1': GO } }, asked))
  t.is((await check('WORKDIR a')).length, 1)
  const images = (): string[] => asked.filter((a) => a.startsWith('image'))
  t.deepEqual(images(), [])
  t.deepEqual(await check('COPY a $GOPATH'), [])
  t.deepEqual(images(), ['image golang:1'])
})

test('an image for another platform is reported', async (t) => {
  const { warnings } = await planOf(['FROM base:1'], { platform: { os: 'linux', architecture: 'arm64' } })
  t.deepEqual(
    warnings.map((w) => w.text),
    ['Base image base:1 was pulled with platform "linux/amd64", expected "linux/arm64" for current build'],
  )
})

test('with error=true a finding ends the build, but not the check', async (t) => {
  const file = ['# check=error=true', 'FROM base:1', 'CMD a']
  t.is(await refusalOf(file), 'lint violation found for rules: JSONArgsRecommended')
  t.is((await findings(file)).length, 1)
  const { fields } = (await t.throwsAsync(planOf(file))) as ShoalError
  t.is((fields.warnings as BuildWarning[]).length, 1)
  t.is(await refusalOf(file, { buildArgs: { BUILDKIT_DOCKERFILE_CHECK: 'skip=all;error=true' } }), '')
})
