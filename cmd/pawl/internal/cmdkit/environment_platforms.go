package cmdkit

import (
	"os"
	"slices"
	"strings"
)

// This file recognizes the platforms on which each instance of a program has its own files.

// platforms has variables that a platform sets for its instances. The name of an application is avoided where there is a
// choice, since the scripts that deploy it set that too.
var platforms = []struct {
	place     string
	variables []string
	prefix    string // of the value
}{
	{place: "in a pod", variables: []string{"KUBERNETES_SERVICE_HOST"}},
	{place: "in a CI job", variables: []string{"CI", "GITHUB_ACTIONS", "GITLAB_CI", "JENKINS_URL", "TF_BUILD", "TEAMCITY_VERSION",
		"CODEBUILD_BUILD_ID"}},
	{place: "on Amazon ECS", variables: []string{"AWS_EXECUTION_ENV"}, prefix: "AWS_ECS_"}, // CloudShell has another value.
	{place: "on AWS Lambda", variables: []string{"AWS_LAMBDA_INITIALIZATION_TYPE"}},
	{place: "on Cloud Run", variables: []string{"K_SERVICE", "CLOUD_RUN_JOB", "CLOUD_RUN_WORKER_POOL"}},
	{place: "on Azure Container Apps", variables: []string{"CONTAINER_APP_REPLICA_NAME", "CONTAINER_APP_JOB_EXECUTION_NAME"}},
	{place: "on Heroku", variables: []string{"DYNO"}},
	{place: "on Fly.io", variables: []string{"FLY_MACHINE_ID"}},
	{place: "on Railway", variables: []string{"RAILWAY_REPLICA_ID"}},
	{place: "on Render", variables: []string{"RENDER_INSTANCE_ID"}},
	{place: "on Cloud Foundry", variables: []string{"CF_INSTANCE_GUID"}},
	{place: "on Nomad", variables: []string{"NOMAD_ALLOC_ID"}},
}

// signOfAPlatform says on which of the platforms this process runs, or returns "".
func signOfAPlatform() string {
	for _, p := range platforms {
		for _, name := range p.variables {
			if value := os.Getenv(name); isTrue(value) && strings.HasPrefix(value, p.prefix) {
				return "this is " + p.place + " (" + name + " is set)"
			}
		}
	}
	return ""
}

func isTrue(value string) bool {
	return !slices.Contains([]string{"", "0", "false"}, strings.ToLower(value))
}

// PlatformVariables returns the environment variables that show a container platform or a CI system. Tests unset them,
// so that they can use the default backend in CI.
func PlatformVariables() (names []string) {
	for _, p := range platforms {
		names = append(names, p.variables...)
	}
	return names
}
