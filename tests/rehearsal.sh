# Every route to production, under the process that docs/process.md has set up on the embedded cluster.

as() { lockflight dev as "$1" lockflight -n payments "${@:2}"; }

# A release, up to its train
build() { chart=${keep:-$(lockflight dev push "$(lockflight chart sample-app)" --version "$1")} && as jo release create --application payments --version "$1" --tag "v$1" --branch "${branch:-main}" --chart "$chart" --evidence unit-tests=Passed --evidence static-analysis=Passed --evidence integration-tests=Passed "${@:2}"; }
build 1.0.0
as jo change new --release payments-1.0.0 --env production --assessment "Nobody depends on it yet" --security-impact none
as jo attest payments-1.0.0-integration --step regression --run true
as jo attest payments-1.0.0-system-test --step regression --run true
as jo attest payments-1.0.0-system-test --step security --run true
as jo attest payments-1.0.0 --type performance --env system-test --run true
as jo wait payments-1.0.0-system-test --for SignOff
as quinn sign-off payments-1.0.0-system-test --role qa --yes
as jo why payments-1.0.0-uat

# The train
as admin process rehearse process | lockflight dev as admin kubectl apply -f -
lockflight dev as alice lockflight process approve --yes
lockflight dev as bob lockflight process approve --yes
as jo wait payments-1.0.0-uat --for SignOff

# A late fix
build 1.0.1
as jo attest payments-1.0.1-integration --step regression --run true
as jo attest payments-1.0.1-system-test --step regression --run true
as jo attest payments-1.0.1-system-test --step security --run true
as jo attest payments-1.0.1 --type performance --env system-test --run true
as jo change new --release payments-1.0.1 --env production --replaces payments-1.0.0 --assessment "Nobody depends on it yet" --security-impact none
as alice approve payments-1.0.1-production --role cab --yes
as jo wait payments-1.0.1-system-test --for SignOff
as quinn sign-off payments-1.0.1-system-test --role qa --yes
as jo wait payments-1.0.1-uat --for SignOff
as carol sign-off payments-1.0.1-uat --role business --yes
as jo train

# A freeze
as alice freeze now --reason "Year-end rehearsal" --tier Production --exempt Emergency --end 1m
as bob approve payments-1.0.1-production --role cab --yes
as jo promote payments-1.0.1 --env production --wait
as jo board

# A standard change
keep=$chart build 1.0.2
as jo attest payments-1.0.2-integration --step regression --run true
as jo attest payments-1.0.2-system-test --step regression --run true
as jo attest payments-1.0.2-system-test --step security --run true
as jo attest payments-1.0.2 --type performance --env system-test --run true
as jo change new --release payments-1.0.2 --env production --standard patch-upgrade
as jo wait payments-1.0.2-system-test --for SignOff
as quinn sign-off payments-1.0.2-system-test --role qa --yes
as jo wait payments-1.0.2-uat --for SignOff
as carol sign-off payments-1.0.2-uat --role business --yes
as jo promote payments-1.0.2 --env production --wait

# An emergency during a freeze
branch=hotfix/1.0.3 build 1.0.3 --hotfix-of payments-1.0.2
as jo attest payments-1.0.3-integration --step regression --run true
as jo attest payments-1.0.3-system-test --step regression --run true
as jo attest payments-1.0.3-system-test --step security --run true
as jo wait payments-1.0.3-system-test --for SignOff
as alice freeze now --reason "Audit" --tier Production --exempt Emergency --end 1m
as jo emergency deploy payments-1.0.3 --env production --incident INC-1 --name inc-1
as erin approve inc-1 --role ecab --yes
as jo promote payments-1.0.3 --env production --wait
as alice cab agenda

# The next release enters uat
build 1.1.0 --includes payments-1.0.3
as jo change new --release payments-1.1.0 --env production --assessment "A new feature" --security-impact none
as jo attest payments-1.1.0-integration --step regression --run true
as jo attest payments-1.1.0-system-test --step regression --run true
as jo attest payments-1.1.0-system-test --step security --run true
as jo attest payments-1.1.0 --type performance --env system-test --run true
as jo wait payments-1.1.0-system-test --for SignOff
as quinn sign-off payments-1.1.0-system-test --role qa --yes
as admin process rehearse process | lockflight dev as admin kubectl apply -f -
lockflight dev as alice lockflight process approve --yes
lockflight dev as bob lockflight process approve --yes
as jo wait payments-1.1.0-uat --for SignOff

# A hotfix displaces it, and it is brought back
branch=hotfix/1.0.4 build 1.0.4 --hotfix-of payments-1.0.3
as jo change new --release payments-1.0.4 --env production --hotfix PAY-7 --assessment "One line" --security-impact none
as alice approve payments-1.0.4-production --role cab --yes
as jo promote payments-1.0.4 --env system-test
as jo attest payments-1.0.4-system-test --step regression --run true
as jo attest payments-1.0.4-system-test --step security --run true
as jo attest payments-1.0.4 --type performance --env system-test --run true
as jo wait payments-1.0.4-system-test --for SignOff
as quinn sign-off payments-1.0.4-system-test --role qa --yes
as jo promote payments-1.0.4 --env uat
as jo wait payments-1.0.4-uat --for SignOff
as carol sign-off payments-1.0.4-uat --role business --yes
as bob approve payments-1.0.4-production --role cab --yes
as jo promote payments-1.0.4 --env production --wait
as jo bring-back payments
as jo wait payments-1.1.0-uat-2 --for SignOff
