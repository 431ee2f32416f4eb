import { goQuote } from '../../dockerfile/go-text.js'

/** A build check (https://docs.docker.com/reference/build-checks/): its description, and the message for a finding. */
export interface Rule {
  readonly description: string
  /** Whether it only runs if "experimental=" asks for it. */
  readonly isExperimental?: boolean
  readonly text: (...words: readonly string[]) => string
}

const suggestion = (name: string | undefined, sign = ''): string => (name ? ` (did you mean ${sign}${name}?)` : '')

/** The rules by name. */
export const RULES = {
  StageNameCasing: {
    description: 'Stage names should be lowercase',
    text: (name) => `Stage name '${name}' should be lowercase`,
  },
  FromAsCasing: {
    description: "The 'as' keyword should match the case of the 'from' keyword",
    text: (from, as) => `'${as}' and '${from}' keywords' casing do not match`,
  },
  NoEmptyContinuation: {
    description: 'Empty continuation lines will become errors in a future release',
    text: () => 'Empty continuation line',
  },
  ConsistentInstructionCasing: {
    description: 'All commands within the Dockerfile should use the same casing (either upper or lower)',
    text: (command, casing) => `Command '${command}' should match the case of the command majority (${casing})`,
  },
  DuplicateStageName: {
    description: 'Stage names should be unique',
    text: (name) => `Duplicate stage name ${goQuote(name)}, stage names should be unique`,
  },
  ReservedStageName: {
    description: 'Reserved words should not be used as stage names',
    text: (name) => `Stage name should not use the same name as reserved stage ${goQuote(name)}`,
  },
  JSONArgsRecommended: {
    description: 'JSON arguments recommended for ENTRYPOINT/CMD to prevent unintended behavior related to OS signals',
    text: (command) => `JSON arguments recommended for ${command} to prevent unintended behavior related to OS signals`,
  },
  MaintainerDeprecated: {
    description: 'The MAINTAINER instruction is deprecated, use a label instead to define an image author',
    text: () => 'Maintainer instruction is deprecated in favor of using label',
  },
  UndefinedArgInFrom: {
    description: 'FROM command must use declared ARGs',
    text: (name, near) => `FROM argument '${name}' is not declared${suggestion(near)}`,
  },
  WorkdirRelativePath: {
    description:
      'Relative workdir without an absolute workdir declared within the build can have unexpected results if the base image changes',
    text: (path) => `Relative workdir ${goQuote(path)} can have unexpected results if the base image changes`,
  },
  UndefinedVar: {
    description: 'Variables should be defined before their use',
    text: (name, near) => `Usage of undefined variable '$${name}'${suggestion(near, '$')}`,
  },
  MultipleInstructionsDisallowed: {
    description: 'Multiple instructions of the same type should not be used in the same stage',
    text: (command) =>
      `Multiple ${command} instructions should not be used in the same stage because only the last one will be used`,
  },
  LegacyKeyValueFormat: {
    description: 'Legacy key/value format with whitespace separator should not be used',
    text: (command) => `"${command} key=value" should be used instead of legacy "${command} key value" format`,
  },
  InvalidBaseImagePlatform: {
    description: 'Base image platform does not match expected target platform',
    text: (image, wanted, got) =>
      `Base image ${image} was pulled with platform ${goQuote(got)}, expected ${goQuote(wanted)} for current build`,
  },
  RedundantTargetPlatform: {
    description: 'Setting platform to predefined $TARGETPLATFORM in FROM is redundant as this is the default behavior',
    text: (variable) =>
      `Setting platform to predefined ${variable} in FROM is redundant as this is the default behavior`,
  },
  SecretsUsedInArgOrEnv: {
    description: 'Sensitive data should not be used in the ARG or ENV commands',
    text: (command, name) => `Do not use ARG or ENV instructions for sensitive data (${command} ${goQuote(name)})`,
  },
  InvalidDefaultArgInFrom: {
    description: 'Default value for global ARG results in an empty or invalid base image name',
    text: (image) => `Default value for ARG ${image} results in empty or invalid base image name`,
  },
  FromPlatformFlagConstDisallowed: {
    description: 'FROM --platform flag should not use a constant value',
    text: (platform) => `FROM --platform flag should not use constant value ${goQuote(platform)}`,
  },
  CopyIgnoredFile: {
    description: 'Attempting to Copy file that is excluded by .dockerignore',
    text: (command, path) => `Attempting to ${command} file ${goQuote(path)} that is excluded by .dockerignore`,
  },
  InvalidDefinitionDescription: {
    description:
      'Comment for build stage or argument should follow the format: `# <arg/stage name> <description>`. If this is not intended to be a description comment, add an empty line or comment between the instruction and the comment.',
    isExperimental: true,
    text: (command, name) => `Comment for ${command} should follow the format: \`# ${name} <description>\``,
  },
  ExposeProtoCasing: {
    description: 'Protocol in EXPOSE instruction should be lowercase',
    text: (port) => `Defined protocol '${port}' in EXPOSE instruction should be lowercase`,
  },
  ExposeInvalidFormat: {
    description:
      'IP address and host-port mapping should not be used in EXPOSE instruction. This will become an error in a future release',
    text: (port) => `EXPOSE instruction should not define an IP address or host-port mapping, found '${port}'`,
  },
} as const satisfies Readonly<Record<string, Rule>>

/** The name of a rule. */
export type RuleName = keyof typeof RULES

/** The address of docker's page about a rule; "" if there is none. */
export function ruleUrl(name: RuleName): string {
  if (name === 'InvalidBaseImagePlatform') return ''
  const page = name.replace(/([a-z])([A-Z])/g, '$1-$2').replace(/([A-Z])([A-Z][a-z])/g, '$1-$2')
  return `https://docs.docker.com/go/dockerfile/rule/${page.toLowerCase()}/`
}
