import { isOverrideFile } from './project-labels.js'

/** Whether two deploys mean the same Compose file by these paths. An override file has several spellings. */
export const isSameComposeFile = (a: string, b: string): boolean => a === b || (isOverrideFile(a) && isOverrideFile(b))
