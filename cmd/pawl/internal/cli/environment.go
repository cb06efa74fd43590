package cli

import (
	"os"
	"regexp"
	"slices"
	"strings"
)

// CIVariables returns the environment variables that show a CI system. Most systems set the first.
func CIVariables() []string {
	return []string{"CI", "GITHUB_ACTIONS", "GITLAB_CI", "JENKINS_URL", "TF_BUILD", "TEAMCITY_VERSION", "CODEBUILD_BUILD_ID"}
}

// disposableMachine says where pawl runs if its local files are unlikely to be shared with any other run, or returns "".
func disposableMachine() string {
	if os.Getenv("KUBERNETES_SERVICE_HOST") != "" {
		return "in this pod"
	}
	for _, name := range CIVariables() {
		if !slices.Contains([]string{"", "0", "false"}, strings.ToLower(os.Getenv(name))) {
			return "in this CI job"
		}
	}
	return ""
}

const byteOrderMark = "\ufeff"

// markedVariable matches a variable that pawl or a client library would read, but for a byte-order mark.
var markedVariable = regexp.MustCompile(`^` + byteOrderMark + `(PAWL_\w+|PG[A-Z]+|AWS_\w+|KUBECONFIG|TZ)=`)

// warnMarkedVariables warns of the first variable of an env file that was saved with a byte-order mark. It is not used,
// because processes that ignore it would lock elsewhere.
func (g *globals) warnMarkedVariables() {
	for _, variable := range os.Environ() {
		if m := markedVariable.FindStringSubmatch(variable); m != nil {
			g.log.alert(m[1] + " is ignored, because a byte-order mark precedes its name: " +
				"save the file that sets it as UTF-8 without one")
		}
	}
}
