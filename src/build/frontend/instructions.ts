import type { ImageConfig } from '../../runtime/index.js'
import type { CommandLine, CommonInstruction, FromWords, Pair } from '../dockerfile/common-instructions.js'
import type { SourceRange } from '../graph.js'
import type { Heredoc } from './heredoc.js'

/** A health check in the form that images have. */
export type Healthcheck = NonNullable<NonNullable<ImageConfig['config']>['Healthcheck']>

interface InstructionBase {
  /** The instruction as the file has it, in one line. */
  readonly code: string
  /** The command word as it is written. */
  readonly written: string
  readonly range: SourceRange
  /** The comments directly above it, without their #. */
  readonly comments: readonly string[]
}

/** One argument of ARG. */
export interface ArgDefinition {
  readonly name: string
  readonly value: string | null
  readonly description: string
}

/** COPY or ADD. */
export type CopyInstruction = InstructionBase & {
  readonly kind: 'add' | 'copy'
  readonly sources: readonly string[]
  readonly contents: readonly Heredoc[]
  readonly destination: string
  /** A stage, a named context or an image; "" for the build's context. */
  readonly from: string
  readonly chown: string
  readonly chmod: string
  readonly isLink: boolean
  readonly keepsParents: boolean
  readonly exclude: readonly string[]
  readonly checksum: string
  /** Null if the flag is not given. The source then decides. */
  readonly keepsGitDir: boolean | null
  readonly unpacks: boolean | null
}

/** RUN. */
export type RunInstruction = InstructionBase & {
  readonly kind: 'run'
  readonly line: CommandLine
  readonly heredocs: readonly Heredoc[]
  /** The values of --mount. Their variables are replaced when the stage is planned. */
  readonly mounts: readonly string[]
  readonly network: 'default' | 'none' | 'host'
}

/** ARG. */
export type ArgInstruction = InstructionBase & { readonly kind: 'arg'; readonly args: readonly ArgDefinition[] }

/** ENV or LABEL. */
export type PairsInstruction = InstructionBase & {
  readonly kind: 'env' | 'label'
  readonly pairs: readonly Pair[]
  /** Whether it has the old form NAME VALUE, without "=". */
  readonly isLegacy: boolean
}

/** Any instruction but FROM. */
export type Instruction =
  | CommonInstruction<InstructionBase>
  | CopyInstruction
  | RunInstruction
  | ArgInstruction
  | PairsInstruction
  | (InstructionBase & { readonly kind: 'healthcheck'; readonly health: Healthcheck })

/** FROM. */
export interface From extends InstructionBase, FromWords {
  readonly kind: 'from'
  readonly platform: string
  readonly description: string
}
