// The caller for the SDK for Go, version 2. check.py has the protocol.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb/types"
	"github.com/aws/smithy-go"
)

type item = map[string]types.AttributeValue

// write returns the new value of a counter.
func write(client *dynamodb.Client, table, operation, key string) (string, error) {
	id, one := &types.AttributeValueMemberS{Value: key}, &types.AttributeValueMemberN{Value: "1"}
	if operation == "put" {
		_, err := client.PutItem(context.Background(), &dynamodb.PutItemInput{
			TableName:           &table,
			Item:                item{"id": id, "n": one},
			ConditionExpression: aws.String("attribute_not_exists(id)"),
		})
		return "", err
	}
	answer, err := client.UpdateItem(context.Background(), &dynamodb.UpdateItemInput{
		TableName:                 &table,
		Key:                       item{"id": id},
		UpdateExpression:          aws.String("ADD n :one"),
		ExpressionAttributeValues: item{":one": one},
		ReturnValues:              types.ReturnValueUpdatedNew,
	})
	if err != nil {
		return "", err
	}
	return answer.Attributes["n"].(*types.AttributeValueMemberN).Value, nil
}

func main() {
	client := dynamodb.New(dynamodb.Options{
		Region:           "us-east-1",
		Credentials:      credentials.NewStaticCredentialsProvider("any", "any", ""),
		EndpointResolver: dynamodb.EndpointResolverFromURL(os.Args[1]),
		Retryer: retry.NewStandard(func(options *retry.StandardOptions) {
			options.MaxAttempts = 10
			options.Backoff = retry.BackoffDelayerFunc(func(int, error) (time.Duration, error) {
				return 50 * time.Millisecond, nil
			})
		}),
	})
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		operation, key, _ := strings.Cut(lines.Text(), " ")
		go func() {
			var refusal smithy.APIError
			if value, err := write(client, os.Args[2], operation, key); err == nil {
				fmt.Println(key, "ok", value)
			} else if errors.As(err, &refusal) {
				fmt.Println(key, "failed", refusal.ErrorCode())
			} else {
				fmt.Println(key, "failed", "NoAnswer")
			}
		}()
	}
}
