// The volume group that has all data of a project.

import { DATA_GROUP } from '../../common/rules/project-labels.js'
import { GROUP_LABEL, labelledGroup } from '../../common/rules/volume-group.js'
import type { Project, Volume } from '../../compose/index.js'

/** Whether a volume of a project whose mounts are translated is in the group of the project's data. */
export const isProjectData = (volume: Volume): boolean => volume.labels?.[GROUP_LABEL] === DATA_GROUP

/** The name of the group of a project's data. */
export const dataGroupName = ({ name }: Project): string => labelledGroup({ [GROUP_LABEL]: DATA_GROUP }, name)!
