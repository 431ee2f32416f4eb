import { ShoalError } from '../../common/index.js'
import type { ImageConfig } from '../../runtime/index.js'
import type { BuildFile, BuildWarning } from '../graph.js'
import { checkFile } from './checks/file.js'
import { Linter, readLintOptions } from './checks/linter.js'
import type { RuleName } from './checks/rules.js'
import { Contexts } from './contexts.js'
import type { Frontend, FrontendOptions, FrontendSources } from './contract.js'
import { outlineOf, type ParsedFile, targetsOf } from './outline.js'
import { parseDockerfile } from './parse.js'
import { Planner } from './planner.js'
import { Scope } from './scope.js'
import { within } from './source-error.js'
import { StageGraph } from './stages.js'
import { readStatements } from './statements.js'
import { checkSyntax } from './syntax.js'

/** Makes the frontend for the language of docker/dockerfile:1. */
export const createFrontend = (): Frontend => ({
  plan: (file, options, sources) =>
    withParsedFile(file, options, sources, async ({ linter, graph, planner }) => {
      const target = graph.target(options.target)
      const plan = await planner.plan(target, [target])
      linter.finish()
      return { plan, warnings: linter.warnings }
    }),
  async check(file, options, sources) {
    const warnings = await lint(file, options, withoutImages(sources))
    return warnings.some((w) => NEEDS_IMAGE.includes(w.rule)) ? await lint(file, options, sources) : warnings
  },
  targets: targetsOf,
  outline: (file, options, sources) =>
    withParsedFile(file, options, withoutImages({ ...sources, read: async () => null }), outlineOf),
})

/** Checks that need the image: its variables or its shell can show that there is nothing to warn of. */
const NEEDS_IMAGE: readonly string[] = ['UndefinedVar', 'JSONArgsRecommended'] satisfies RuleName[]

const resolveAsEmpty: FrontendSources['image'] = async (reference, platform) => {
  const config: ImageConfig = { ...platform, rootfs: { type: 'layers', diff_ids: [] } }
  return { reference, manifest: null, id: '', config }
}

/** Resolves images and other builds as empty, which is enough for most checks. */
const withoutImages = (sources: FrontendSources): FrontendSources => ({
  image: resolveAsEmpty,
  layout: resolveAsEmpty,
  read: (...args) => sources.read(...args),
  async input() {
    const platform = { os: '', architecture: '' }
    return { steps: [], target: null, config: platform, platform, file: { name: '', text: '' } }
  },
})

/** What the checks find. Without a target, they look at all stages. */
const lint = (file: BuildFile, options: FrontendOptions, sources: FrontendSources): Promise<readonly BuildWarning[]> =>
  withParsedFile(file, options, sources, async ({ linter, graph, planner }) => {
    const target = graph.target(options.target)
    await planner.plan(target, options.target === '' ? graph.all : [target])
    return linter.warnings
  })

/** Reads a build file and does something with it. An error contains what build checks have found before. */
async function withParsedFile<T>(
  file: BuildFile,
  options: FrontendOptions,
  sources: FrontendSources,
  use: (read: ParsedFile) => Promise<T>,
): Promise<T> {
  const { buildArgs } = options
  const statements = readStatements(file)
  const { directives } = statements
  const linter = within(file, { start: 1, end: 1 }, () => {
    checkSyntax(buildArgs.BUILDKIT_SYNTAX ?? directives.get('syntax')?.split(/\s/, 1)[0] ?? '')
    return new Linter(readLintOptions(buildArgs.BUILDKIT_DOCKERFILE_CHECK ?? directives.get('check') ?? ''))
  })
  try {
    const dockerfile = parseDockerfile(file, statements, linter)
    checkFile(dockerfile, linter)
    const scope = new Scope(dockerfile, options, linter)
    const graph = new StageGraph(dockerfile, scope)
    return await use({ linter, scope, graph, planner: new Planner(scope, graph, new Contexts(scope, sources)) })
  } catch (caught) {
    const { warnings } = linter
    if (warnings.length === 0) throw caught
    const { kind, code, message, fields } = ShoalError.from(caught)
    throw new ShoalError(kind, code, message, { ...fields, warnings }, { cause: caught })
  }
}
